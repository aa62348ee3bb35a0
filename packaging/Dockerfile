# docker build -f packaging/Dockerfile -t escapement .
FROM rust:1.100-slim-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends gcc libc6-dev && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
RUN cargo build --profile dist --features otlp,oidc --locked --bin escapement && strip target/dist/escapement

FROM debian:bookworm-slim
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl tzdata \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 7070 --home-dir /var/lib/escapement --create-home escapement \
    # A volume that is mounted here for the first time takes over whose it is.
    && install --directory --owner escapement --mode 0700 /etc/escapement/keys
COPY --from=build /source/target/dist/escapement /usr/bin/escapement
USER 7070
WORKDIR /var/lib/escapement
EXPOSE 7070 7170
# SIGTERM lets what runs go on for some seconds and hands the leadership over.
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=3s CMD ["curl", "-fsS", "http://127.0.0.1:7070/healthz"]
ENTRYPOINT ["escapement"]
CMD ["dev", "--listen", "0.0.0.0:7070", "--insecure-listen"]
