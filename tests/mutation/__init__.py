"""Tests the tests: puts one small change at a time into a copy of the code, and sees whether anything fails.

`mutants` makes the changes, `trials` runs tests and seeds on the copy, `probe` is its agent in those
processes, and `drive` is the command. `equivalent` lists the changes that nothing can notice.

Only mutmut's operators are used, not its runner, which can neither draw a sample nor run the simulator.
"""
