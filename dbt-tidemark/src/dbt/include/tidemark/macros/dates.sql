{# Packages cast a date in quotes only if the target's type is postgres, and DuckDB cannot add an interval to text. #}

{% macro tidemark__dateadd(datepart, interval, from_date_or_timestamp) %}
  {% set start = from_date_or_timestamp | string | trim %}
  {% if modules.re.fullmatch("'[0-9]{4}-[0-9]{2}-[0-9]{2}([ T][0-9:.]+)?'", start) %}
    {% set from_date_or_timestamp = start ~ "::timestamp" %}
  {% endif %}
  {{ return(postgres__dateadd(datepart, interval, from_date_or_timestamp)) }}
{% endmacro %}
