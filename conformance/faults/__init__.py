"""Money that moves while everything breaks: lost, doubled, stuck and failed are counted from
outside, for every store.
"""
