{{ config(materialized='materialized_view') }}
{% set name = env_var('MODEL', 'history') %}
select {{ 'dbt_valid_to' if name == 'history' else 'seen' }}, count(*) as n from {{ ref(name) }} group by 1
