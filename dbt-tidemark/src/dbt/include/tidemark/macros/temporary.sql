{# Unit tests and snapshots get an ordinary table, which has the rights of their model. A temporary one would need a right of its own. #}

{% macro tidemark__make_temp_relation(base_relation, suffix) %}
  {{ return(adapter.temporary_relation(model.unique_id, base_relation)) }}
{% endmacro %}

{% macro tidemark__create_table_as(temporary, relation, sql) %}
  create table {{ relation }} as {{ sql }}
{% endmacro %}
