# The image, built from source with nothing but Docker. Its context is the root of the repository:
#
#   docker build -f deploy/image/Dockerfile -t millrace:dev .
#
# The image of a release is written by the Go program in this directory, which needs no Docker and gives
# the same bytes each time. TestDockerfile keeps the two alike.
ARG GO_IMAGE=golang:1.27

FROM ${GO_IMAGE} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN make build && mkdir /data
# The base image may be older than the latest rules of the time zones.
RUN apt-get update && apt-get install -y --no-install-recommends tzdata && deploy/image/zoneinfo.sh /zoneinfo

FROM scratch
COPY --from=build /src/bin/millrace /millrace
COPY --from=build /zoneinfo /usr/share/zoneinfo
COPY LICENSE THIRD_PARTY_LICENSES.md /licenses/
# The empty directory belongs to the user below, so that a new volume mounted on it does, too.
COPY --from=build --chown=65532:65532 /data /data
LABEL org.opencontainers.image.title="Millrace"
LABEL org.opencontainers.image.description="A sharded, replicated, durable stream server that speaks the Redis protocol"
LABEL org.opencontainers.image.licenses="Apache-2.0"
USER 65532:65532
VOLUME /data
EXPOSE 6379/tcp 7946/tcp 7946/udp 7947/tcp 9646/tcp
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s --retries=6 CMD ["/millrace", "status", "--ready", "--addr", "http://127.0.0.1:9646"]
ENTRYPOINT ["/millrace"]
CMD ["server", "--data", "/data", "--client-addr", "0.0.0.0:6379", "--http-addr", "0.0.0.0:9646"]
