shop:
  target: tidemark
  outputs:
    tidemark:
      type: tidemark
      host: "{{ env_var('PGHOST') }}"
      port: "{{ env_var('PGPORT') | int }}"
      user: dbt
      schema: marts
