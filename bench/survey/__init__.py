"""Compares the CPU time of pyetcd and Go etcd in many short cases, to find where pyetcd loses.

A *case* measures one feature on a *side*, which has one kind's servers and tools. Cases that need the same
servers and data share a *scene*. To add a case, list it in the `CASES` of its subject's module.
"""
