# The Ottla image: a static binary and CA certificates. Build it from the repository's root:
#
#   docker build -f deploy/Dockerfile -t ottla .
#
# To skip the compilation, add `--build-context binary=DIR`, where DIR contains a static `ottla`.

FROM rust:1.95-bookworm AS compile
WORKDIR /src
COPY . .
# With --target, the flags do not apply to procedural macros, which cannot be static.
RUN RUSTFLAGS="-C target-feature=+crt-static" \
    cargo install --locked --profile prebuilt --path server --target "$(rustc --print host-tuple)" --root /out

FROM scratch AS binary
COPY --from=compile /out/bin/ottla /ottla

FROM alpine:3 AS certificates

# The final stage has no shell to create directories.
FROM scratch AS empty
WORKDIR /empty

FROM scratch
LABEL org.opencontainers.image.title="Ottla" \
      org.opencontainers.image.description="An Apache Kafka-compatible broker" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=binary --chmod=755 /ottla /usr/local/bin/ottla
COPY --from=certificates /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=empty --chown=10001:10001 /empty /var/lib/ottla
# The compose files of other Kafka images keep their log directories in these.
COPY --from=empty --chown=10001:10001 /empty /tmp
COPY --from=empty --chown=10001:10001 /empty /var/lib/kafka
COPY --from=empty --chown=10001:10001 /empty /var/lib/kafka/data
COPY --from=empty --chown=10001:10001 /empty /bitnami
COPY --from=empty --chown=10001:10001 /empty /bitnami/kafka
COPY --from=empty --chown=10001:10001 /empty /kafka
COPY --chown=10001:10001 deploy/image/ottla.toml /etc/ottla/
COPY LICENSE /
# The commands keep their profiles and the state of partition moves under HOME.
ENV PATH=/usr/local/bin HOME=/var/lib/ottla
# A file has the lowest precedence, so KAFKA_* and OTTLA_* variables override these defaults. The
# health check needs the metrics endpoint with any file.
ENV OTTLA_CONFIG=/etc/ottla/ottla.toml OTTLA_METRICS=:9100
USER 10001:10001
# The default data directory is ./ottla-data, so it is in the volume with any file too.
WORKDIR /var/lib/ottla
VOLUME /var/lib/ottla
EXPOSE 9092 9100
HEALTHCHECK --interval=10s --timeout=10s --start-period=5m CMD ["ottla", "ready", "--http", "127.0.0.1:9100"]
ENTRYPOINT ["ottla"]
CMD ["serve"]
