{{ config(materialized='view') }} select o.id, c.price from shop.orders o join {{ ref('copied') }} c on o.item = c.item
