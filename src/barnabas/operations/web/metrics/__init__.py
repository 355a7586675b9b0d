"""Prometheus metrics: each module defines the metrics of one area and computes their values."""
