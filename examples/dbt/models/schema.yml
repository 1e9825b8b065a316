version: 2

sources:
  - name: shop
    schema: "{{ 'public' if target.type == 'postgres' else 'shop' }}"
    tables:
      - name: customers
      - name: orders

models:
  - name: sales
    description: The paid orders of each country.
    columns:
      - name: country
        data_tests: [unique, not_null]
