clusters: []
problem: no cluster is known
