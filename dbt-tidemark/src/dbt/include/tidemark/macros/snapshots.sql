{% materialization snapshot, adapter='tidemark' %}
  {% do tidemark_check_config() %}
  {% do tidemark_run_header() %}
  {{ return(materialization_snapshot_default()) }}
{% endmaterialization %}

{# Counts the versions before the changes are computed from them. #}
{% macro tidemark__snapshot_staging_table(strategy, source_sql, target_relation) %}
  {% call statement('tidemark_versions', fetch_result=true) %}select count(*) from {{ target_relation }}{% endcall %}
  {{ return(default__snapshot_staging_table(strategy, source_sql, target_relation)) }}
{% endmacro %}

{#
  One statement with the result of dbt-postgres's UPDATE and INSERT, so a run that is cut off does both or neither.
  dbt's own MERGE would leave out a deleted row that returns unchanged, and fail if a key repeats.
  It fails if another run has added versions meanwhile, as the last statement of a dead one may. Both would add the same changes.
#}
{% macro tidemark__snapshot_merge_sql(target, source, insert_cols) %}
  {% set names = config.get('snapshot_table_column_names') or get_snapshot_table_column_names() %}
  {% set times = [names.dbt_valid_from, names.dbt_valid_to, names.dbt_updated_at] | map('trim', '"') | map('lower') | list %}
  {% set columns = adapter.get_columns_in_relation(target) %}
  merge into {{ target }} as dbt_target
  using (
    {# The time of a delete is cut to a date if `updated_at` is one. #}
    select * replace (
      {% for column in columns if column.name | lower in times %}
        {{ column.quoted }}::{{ column.data_type }} as {{ column.quoted }}{{ ',' if not loop.last }}
      {% endfor %}
    ) from {{ source }}
    where (
      select case when count(*) = {{ load_result('tidemark_versions').data[0][0] }} then true
        else error('Another run has changed the snapshot meanwhile, so this one has stopped. Run it again') end
      from {{ target }}
    )
    qualify dbt_change_type = 'insert' or row_number() over (partition by dbt_change_type = 'insert', {{ names.dbt_scd_id }}) = 1
  ) as dbt_source
  on dbt_source.{{ names.dbt_scd_id }} = dbt_target.{{ names.dbt_scd_id }}
    and dbt_source.dbt_change_type <> 'insert'
    and (dbt_target.{{ names.dbt_valid_to }} is null or dbt_target.{{ names.dbt_valid_to }} = {{ config.get('dbt_valid_to_current') or 'null' }})
  when matched then update set {{ names.dbt_valid_to }} = dbt_source.{{ names.dbt_valid_to }}
  when not matched and dbt_source.dbt_change_type = 'insert' then insert ({{ insert_cols | join(', ') }}) values ({{ insert_cols | join(', ') }})
{% endmacro %}

{# tidemark_check_config has warned of these. #}
{% macro tidemark__persist_docs(relation, model, for_relation, for_columns) %}{% endmacro %}
{% macro tidemark__create_indexes(relation) %}{% endmacro %}
