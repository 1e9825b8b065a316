name: dbt_tidemark
config-version: 2
macro-paths: [macros]
