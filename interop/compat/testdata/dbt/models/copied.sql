{{ config(materialized='table') }} select * from {{ ref('prices') }}
