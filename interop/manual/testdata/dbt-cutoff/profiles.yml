cutoff:
  target: tidemark
  outputs:
    tidemark: {type: tidemark, host: "{{ env_var('PGHOST') }}", port: "{{ env_var('PGPORT') | int }}", user: dbt, schema: marts, threads: 1}
    postgres:
      type: postgres
      host: "{{ env_var('REFERENCE_HOST') }}"
      port: "{{ env_var('REFERENCE_PORT') | int }}"
      user: postgres
      password: ""
      dbname: postgres
      schema: marts
      threads: 1
