{{ config(materialized='table') }}

select country, count(*) as customers, count(*) / count(distinct city) as per_city
from {{ ref('stg_customers') }}
group by country
