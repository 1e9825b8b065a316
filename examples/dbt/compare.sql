select * from marts.stg_customers order by customer_id;
select * from marts.stg_orders order by order_id;
select * from marts.customer_totals order by customer_id;
select * from marts.sales order by country;
select * from marts.customer_counts order by country;
