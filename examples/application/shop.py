"""The jobs of a shop. Running this file declares them and starts a worker."""

import escapement

app = escapement.App("shop")


@app.task(cron="0 2 * * *", retry=3)
def report(ctx: escapement.Context) -> None:
    ctx.log.info("sent the daily report")


@app.task(retry=3)
def total(ctx: escapement.Context, prices: list[int]) -> int:
    return sum(prices)


@app.task()
def remind(ctx: escapement.Context, order: int) -> None:
    ctx.log.info("order %d is not paid", order)


if __name__ == "__main__":
    app.sync()
    app.work(pool="processes")
