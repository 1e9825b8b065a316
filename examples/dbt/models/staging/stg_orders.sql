select id as order_id, customer_id, status, total
from {{ source('shop', 'orders') }}
