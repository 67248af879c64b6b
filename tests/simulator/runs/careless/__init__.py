"""A second kind of run: a careless operator, a second cluster, and a light load.

It tests the autopilot's promise that a cluster is never worse off with it than without. A seed draws a few
`blunders` (`plan`). Each starts from a whole cluster, and afterwards the operator puts things right as the
manual says (`mending`, `steps`). The simulator knows what each directory holds and which cluster it belongs
to (`sites`). `rules` compares the members' actions with that, and `ledger` their answers.

What would harm etcd in the same way is not drawn: two clusters with one token, flags that name only their own
member, one member's rollback, and `--force-new-cluster` left among the flags.
"""
