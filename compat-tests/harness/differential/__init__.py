"""A black-box test of "after a planned switch, no client can tell the sites apart".

`plan`: what a seed draws; `site`: the processes; `objects`, `settings`, `identities`, `workload`: the requests; `view`: what is read;
`steps`: what an operator does about a refusal; `judge`: what may differ; `run`: the rounds.
"""
