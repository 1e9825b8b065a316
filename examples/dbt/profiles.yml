shop:
  target: tidemark
  outputs:
    tidemark:
      type: tidemark
      host: 127.0.0.1
      port: 9432
      user: dbt
      schema: marts
      threads: 2
    # The source itself, to compare the results.
    postgres:
      type: postgres
      host: 127.0.0.1
      port: 5433
      user: postgres
      password: ""
      dbname: postgres
      schema: marts
