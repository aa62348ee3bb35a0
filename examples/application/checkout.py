"""Stands for the shop's request handlers."""

from shop import remind, total

print("total:", total.run(prices=[20, 22]).result(timeout="30s"))

for order in (17, 18):
    remind.set_timer(key=f"order-{order}", delay="3s", order=order)
print("order 18 was paid in time:", remind.cancel_timer("order-18"))
