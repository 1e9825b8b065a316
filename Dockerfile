# A Tidemark server and nothing else: no shell, no package manager, no root.
#
#   docker build --build-arg VERSION=$(git describe --tags --always) -t tidemark .
#   docker run -p 127.0.0.1:9092:9092 -p 127.0.0.1:9123:9123 -p 127.0.0.1:9180:9180 -v tidemark:/data tidemark
#
# Clients are told localhost:9092, which is right for clients on the machine that runs Docker. For any others, and for other
# containers, say how they reach it: -e TIDEMARK_KAFKA_ADVERTISE=broker:9092. See docs/operations.md.
#
# It writes only to /data and /tmp. Both are volumes, so it also runs with --read-only.

FROM --platform=$BUILDPLATFORM golang:1.27 AS build
# BuildKit sets these two. A default here would win over the real platform.
ARG TARGETOS
ARG TARGETARCH
ARG VERSION
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN GOOS=$TARGETOS GOARCH=$TARGETARCH make build VERSION=$VERSION && mkdir -p /empty

# With Python and DuckDB, for whole SQL: docker build --target sql -t tidemark:sql .
FROM python:3.15-slim AS sql
RUN pip install --no-cache-dir --only-binary :all: duckdb==2.0.1 pyarrow==27.0.0 fsspec==2027.1.0
COPY --from=build /src/bin/tidemark /tidemark
COPY --from=build --chown=65532:65532 /empty /data
USER 65532:65532
VOLUME ["/data", "/tmp"]
EXPOSE 9092 9123 9180
STOPSIGNAL SIGTERM
ENV TIDEMARK_DATA_DIR=/data \
    TIDEMARK_LISTEN_HOST=0.0.0.0 \
    TIDEMARK_KAFKA_ADVERTISE=localhost:9092 \
    TIDEMARK_INSECURE_LISTEN=true \
    TIDEMARK_SQL=true
ENTRYPOINT ["/tidemark"]
CMD ["serve"]

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/bin/tidemark /tidemark
COPY --from=build --chown=65532:65532 /empty /data
COPY --from=build --chown=65532:65532 /empty /tmp
USER 65532:65532
VOLUME ["/data", "/tmp"]
EXPOSE 9092 9123 9180
STOPSIGNAL SIGTERM
ENV TIDEMARK_DATA_DIR=/data \
    TIDEMARK_LISTEN_HOST=0.0.0.0 \
    TIDEMARK_KAFKA_ADVERTISE=localhost:9092 \
    TIDEMARK_INSECURE_LISTEN=true
ENTRYPOINT ["/tidemark"]
CMD ["serve"]
