{# Both targets take their snapshots at the same time. #}
{% macro snapshot_get_time() %}timestamp '{{ env_var("NOW", "2026-01-01") }}'{% endmacro %}
