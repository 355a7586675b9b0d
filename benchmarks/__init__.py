"""Benchmarks. `./dev bench` compares brokers, and each script measures one part of Barnabas."""
