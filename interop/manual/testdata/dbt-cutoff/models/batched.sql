{{ config(
  incremental_strategy='microbatch', unique_key=['day', 'shelf'], event_time='day', batch_size='day', begin='2026-01-01',
  on_schema_change='append_new_columns'
) }}
select changed::date as day, shelf, count(*) as n, sum(price) as total {{ env_var('ADDED', '') }} from {{ source('raw', 'items') }} group by 1, 2
