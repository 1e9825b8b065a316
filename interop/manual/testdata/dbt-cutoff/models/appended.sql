{# It asks for its newest time while it is compiled, and has the newest rows first. So a part of its rows hides the others. #}
select id, seen, item, note from raw.events
{% if is_incremental() %}
  where seen > '{{ run_query("select max(seen) from " ~ this)[0][0] }}'
{% endif %}
order by seen desc
