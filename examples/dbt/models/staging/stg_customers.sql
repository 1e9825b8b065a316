select customers.id as customer_id, city, cities.country
from {{ source('shop', 'customers') }} customers
join {{ ref('cities') }} cities using (city)
