{# It adds to its own totals, so an increment that counts twice shows. #}
{{ config(unique_key='item') }}
{% if is_incremental() %}
  select item, max(e.seen) as seen, count(*) + coalesce(max(t.n), 0) as n
  from raw.events e left join {{ this }} t using (item)
  where e.seen > (select max(seen) from {{ this }})
  group by item
{% else %}
  select item, max(seen) as seen, count(*) as n from raw.events group by item
{% endif %}
