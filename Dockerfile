# Builds Ottla's image from the source, for the processor of the machine that builds: amd64 or arm64.
#
#   docker build -t localhost/ottla .
#   docker build -t localhost/ottla:bitnami --target bitnami .      (or zookeeper)
#
# packaging/build/image.py makes the files. The settings below repeat its `variants`, and `packaging/check image` compares them.

# Debian 12 with Rust and a C compiler.
ARG BASE=docker.io/library/rust:1.100-slim-bookworm

FROM ${BASE} AS build
RUN apt-get update -qq && apt-get install -qq --yes --no-install-recommends python3
WORKDIR /source
COPY . .
# The commit that `ottla --version` shows. The context has no .git.
ARG BUILD_COMMIT
# The number of compilers that run at once. By default the memory decides.
ARG CARGO_BUILD_JOBS
RUN python3 packaging/build layer --out /packages \
    && mkdir /image \
    && tar -xpf /packages/ottla-*.layer.tar --numeric-owner -C /image \
    && rm -rf target /packages

FROM scratch AS files
COPY --from=build /image /
LABEL org.opencontainers.image.title="Ottla" \
      org.opencontainers.image.description="Event streaming broker that is compatible with Apache Kafka" \
      org.opencontainers.image.version="0.8.0" \
      org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin OTTLA_IMAGE=1
WORKDIR /opt/kafka
ENTRYPOINT ["tini", "-s", "--", "/usr/libexec/ottla-entrypoint"]
CMD ["/etc/kafka/docker/run"]

FROM files AS zookeeper
ENV OTTLA_ROLE=zookeeper
EXPOSE 2181/tcp
USER 1000:1000

FROM files AS broker
EXPOSE 9092/tcp
VOLUME ["/var/lib/kafka/data"]

FROM broker AS bitnami
USER 1001:0

FROM broker AS latest
USER 1000:1000
