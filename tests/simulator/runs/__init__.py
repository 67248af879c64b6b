"""Turns a seed into a run, and reports its failure.

* `kinds` chooses between a run `with_faults`, which `plan` draws, a `careless` operator, and `drills`.
* `many_seeds` runs them on all cores. After a failure, `shrinking` removes faults and `story` tells the rest.
"""
