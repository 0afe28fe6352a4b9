# The image, built from source. Its context is the root of the repository. The image holds only
# the static binary and an empty data directory.
FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN make build && mkdir /data

FROM scratch
COPY --from=build /src/bin/millrace /millrace
# The empty directory belongs to the user below, so that a new volume mounted on it does, too.
COPY --from=build --chown=65532:65532 /data /data
USER 65532:65532
VOLUME /data
EXPOSE 6379 7946 7947 9646
HEALTHCHECK --interval=2s --timeout=5s --start-period=30s --retries=10 CMD ["/millrace", "status", "--ready", "--addr", "http://127.0.0.1:9646"]
ENTRYPOINT ["/millrace"]
CMD ["server"]
