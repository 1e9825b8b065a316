{% snapshot history %}
  {# The key 0 is deleted and returns by turns. #}
  {{ config(unique_key='item', strategy='check', check_cols='all', hard_deletes='invalidate') }}
  select item, count(*) as n from raw.events group by item having item > 0 or count(*) % 2 = 0
{% endsnapshot %}

{% snapshot stamped %}
  {{ config(unique_key='id', strategy='timestamp', updated_at='changed', hard_deletes='invalidate') }}
  select * from raw.items
{% endsnapshot %}

{% snapshot dated %}
  {{ config(unique_key=['id', 'shelf'], strategy='timestamp', updated_at='day', hard_deletes='new_record') }}
  select id, shelf, price, changed::date as day from raw.items
{% endsnapshot %}

{% snapshot checked %}
  {{ config(
    unique_key='id', strategy='check', check_cols='all', hard_deletes='new_record', dbt_valid_to_current="timestamp '9999-12-31'",
    snapshot_meta_column_names={'dbt_valid_to': 'ended', 'dbt_scd_id': 'version'}, indexes=[{'columns': ['id']}], persist_docs={'relation': true}
  ) }}
  select * from raw.items
{% endsnapshot %}

{% snapshot doubled %}
  {# Its key is an expression, and repeats in equal rows. #}
  {{ config(unique_key="id || '-'", strategy='check', check_cols=['price']) }}
  select id, price from raw.items, generate_series(1, 2) g(copy) where copy = 1 or id % 4 = 0
{% endsnapshot %}
