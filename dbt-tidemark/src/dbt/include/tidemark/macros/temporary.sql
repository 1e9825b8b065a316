{# A session has no temporary tables. Unit tests need one, and drop it themselves, so they get an ordinary table. #}

{% macro tidemark__make_temp_relation(base_relation, suffix) %}
  {{ return(adapter.staged_relation(base_relation)) }}
{% endmacro %}

{% macro tidemark__create_table_as(temporary, relation, sql) %}
  create table {{ relation }} as {{ sql }}
{% endmacro %}
