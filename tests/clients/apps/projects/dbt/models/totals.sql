select customer, sum(amount) as amount from {{ ref('paid') }} group by customer
