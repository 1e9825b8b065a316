select country, sum(total) as total
from {{ ref('customer_totals') }}
join {{ ref('stg_customers') }} using (customer_id)
group by country
