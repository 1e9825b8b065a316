{{ config(materialized='materialized_view') }}
select seen, count(*) as n from {{ ref(env_var('MODEL')) }} group by seen
