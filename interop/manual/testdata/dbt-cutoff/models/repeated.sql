{# Its key repeats and has nulls, so it is copied. #}
{{ config(unique_key='day') }}
with events as (select id, seen, case when item > 0 then seen::date end as day from raw.events)
select * from events
{% if is_incremental() %}
  where seen > (select max(seen) from {{ this }}) or day = (select max(day) from {{ this }})
{% endif %}
