create table customers (id int primary key, city text);
insert into customers select i, (array['Bergen', 'Oslo', 'Osaka'])[i % 3 + 1] from generate_series(1, 100) i;

create table orders (id int primary key, customer_id int, status text, total numeric(9, 2));
insert into orders
select i, i % 97 + 1, (array['new', 'paid', 'paid', 'sent'])[i % 4 + 1], i % 90 + 0.25 from generate_series(1, 1000) i;
