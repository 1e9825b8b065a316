name: cutoff
profile: cutoff
models:
  +materialized: incremental
