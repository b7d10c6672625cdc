# Partita in a container: docker build -f docker/Dockerfile -t partita .
FROM rust:1.100-slim-trixie AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc g++ make libc6-dev python3 && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target \
    cargo build --release --locked --bin partita && strip -o /usr/local/bin/partita target/release/partita \
    && packaging/licenses > THIRD-PARTY-LICENSES

FROM debian:trixie-slim
# Backups to S3 and connections to publishers verify their servers with these certificates.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
RUN useradd --uid 10001 --home-dir /var/lib/partita --create-home partita
COPY --from=build /usr/local/bin/partita /usr/local/bin/partita
COPY --from=build /source/LICENSE /source/NOTICE /source/THIRD-PARTY-LICENSES /usr/local/share/doc/partita/
COPY docker/healthy.sh /usr/local/bin/healthy
USER partita
WORKDIR /var/lib/partita
# A volume that is mounted here takes over the directory's owner.
RUN mkdir -m 700 data
VOLUME /var/lib/partita/data
ENV PARTITA_DATA=/var/lib/partita/data PARTITA_LISTEN=0.0.0.0:5432 PARTITA_HTTP=7480
EXPOSE 5432 7400
# SIGTERM closes the storage; a checkpoint may take a while.
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=4s --start-period=30s CMD ["healthy", "ready"]
# The process handles signals and starts no others, so that it can be the first one.
ENTRYPOINT ["partita"]
CMD ["start"]
