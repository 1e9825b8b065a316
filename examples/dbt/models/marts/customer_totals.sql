select customer_id, count(*) as orders, sum(total) as total, round(avg(total), 2) as average
from {{ ref('paid_orders') }}
group by customer_id
