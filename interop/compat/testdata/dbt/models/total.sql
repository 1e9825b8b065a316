{{ config(materialized='materialized_view') }} select sum(price) as total from {{ ref('priced') }}
