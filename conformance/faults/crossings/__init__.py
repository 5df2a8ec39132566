"""The workload in which workflows write to each other, and the audit that compares them.

Each step draws a new value. So if a lost step runs again, its first value shows wherever another
workflow has kept it.
"""
