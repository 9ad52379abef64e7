# Build it in the root of the repository:
#
#	docker build -f examples/kv_store/Dockerfile -t kv-store:dev .
FROM golang:1.27 AS build
WORKDIR /src
COPY . .
RUN CGO_ENABLED=0 go build -o /out/bin/ ./examples/kv_store ./cmd/raftctl
RUN mkdir /out/data

FROM scratch
COPY --from=build --chown=65532:65532 /out/ /
USER 65532:65532
WORKDIR /data
EXPOSE 5001 8001
ENTRYPOINT ["/bin/kv_store"]
