{% materialization view, adapter='tidemark' %}
  {{ return(tidemark_build('view')) }}
{% endmaterialization %}

{% materialization table, adapter='tidemark' %}
  {{ return(tidemark_build('table')) }}
{% endmaterialization %}

{% materialization materialized_view, adapter='tidemark' %}
  {{ return(tidemark_build('materialized_view')) }}
{% endmaterialization %}

{% materialization seed, adapter='tidemark' %}
  {{ return(tidemark_build('table')) }}
{% endmaterialization %}

{% materialization incremental, adapter='tidemark' %}
  {{ return(tidemark_build('table')) }}
{% endmaterialization %}

{% macro tidemark_build(type) %}
  {% set relation = this.incorporate(type=type) %}
  {% do tidemark_check_config() %}
  {{ run_hooks(pre_hooks, inside_transaction=false) }}
  {{ run_hooks(pre_hooks, inside_transaction=true) }}
  {% set response = tidemark_build_seed(relation) if model.resource_type == 'seed' else tidemark_build_model(relation) %}
  {% do store_result('main', response=response) %}
  {{ run_hooks(post_hooks, inside_transaction=true) }}
  {{ run_hooks(post_hooks, inside_transaction=false) }}
  {{ return({'relations': [relation]}) }}
{% endmacro %}

{% macro tidemark_build_model(relation) %}
  {% do tidemark_run_header() %}
  {% if config.get('contract').enforced %}
    {% do get_assert_columns_equivalent(sql) %}
  {% endif %}
  {% do write(sql) %}
  {# The view on a model's latest version has the config of that model. #}
  {% if relation.is_table and config.get('materialized') == 'incremental' %}
    {{ return(adapter.build_incremental(model.unique_id, config, sql, is_incremental())) }}
  {% endif %}
  {% set keeps_equal = relation.is_table and adapter.feeds_materialized_view(model.unique_id, graph.nodes) %}
  {% set keep_expired = config.get('keep_expired') if relation.is_materialized_view else none %}
  {% set options = '' if keep_expired is none else ' with (keep_expired = ' ~ keep_expired ~ ')' %}
  {{ return(adapter.build_model(relation, sql, should_full_refresh(), keeps_equal, options)) }}
{% endmacro %}

{% macro tidemark_run_header() %}
  {# Packages set headers that have only spaces or comments, and the driver refuses an empty query. #}
  {% if modules.re.sub('(?s)--[^\\n]*|/[*].*?[*]/|[\\s;]', '', config.get('sql_header') or '') %}
    {% do run_query(config.get('sql_header')) %}
  {% endif %}
{% endmacro %}

{% macro tidemark_build_seed(relation) %}
  {% set seed = load_agate_table() %}
  {% do store_result('agate_table', response='OK', agate_table=seed) %}
  {% set columns = [] %}
  {% for name in seed.column_names %}
    {% set type = config.get('column_types', {}).get(name) or adapter.convert_type(seed, loop.index0) %}
    {% do columns.append(adapter.quote_seed_column(name, config.get('quote_columns')) ~ ' ' ~ type) %}
  {% endfor %}
  {{ return(adapter.build_seed(relation, columns, seed.rows, should_full_refresh())) }}
{% endmacro %}

{# Refuses the settings that promise something, and warns of those that are only without effect. #}
{% macro tidemark_check_config() %}
  {% if config.get('grants') %}
    {% do exceptions.raise_compiler_error("Tidemark has no GRANT. Remove `grants`, and use `tidemark acl allow`; ACLs stay when a model is replaced.") %}
  {% endif %}
  {% set has_constraints = model.get('constraints') or model.columns.values() | selectattr('constraints') | list %}
  {% set has_unique_index = (config.get('indexes') or []) | selectattr('unique') | list %}
  {% if has_unique_index or (has_constraints and config.get('contract').enforced) %}
    {% do exceptions.raise_compiler_error("Tidemark enforces no constraints or unique indexes on a model. Use data tests such as `unique` and `not_null`.") %}
  {% endif %}
  {% if config.get('on_configuration_change', 'apply') != 'apply' %}
    {% do exceptions.raise_compiler_error("Tidemark always applies the changes of a model. Remove `on_configuration_change`.") %}
  {% endif %}
  {% if (config.get('row_ttl') or config.get('row_ttl_column')) and config.get('materialized') != 'incremental' %}
    {% do exceptions.raise_compiler_error("`row_ttl` needs an incremental model with a `unique_key`. The rows of a view expire with those of its sources.") %}
  {% endif %}
  {% for name in ['indexes', 'unlogged', 'persist_docs'] if config.get(name) %}
    {% do exceptions.warn(model.name ~ ": `" ~ name ~ "` has no effect in Tidemark") %}
  {% endfor %}
{% endmacro %}
