"""Plans an exploration: which faults to inject, and where.

The plan is based on what happened when the test ran without a fault.
"""
