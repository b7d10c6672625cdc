"""Starts servers, runs clients against them in interleaved rounds, and prints the figures.

`command_line` runs each selected `part.Part` with a `part.Bench`. The part starts `servers`, loads
its data, and passes each `measure.Measure` to a `comparison.Comparison`.
"""
