# Image for the Lockstep server and CLI. Build it with `make image`.
#
# It contains only the two static binaries, with no shell or libraries.
#
#   docker run -v ./n1:/etc/lockstep:ro -v lockstep:/var/lib/lockstep -p 7411:7411/udp -p 7411:7411/tcp lockstep

# Image tags are mutable. To pin the Go image, look up its digest with
# `docker buildx imagetools inspect golang:1.27` and run `make image GO_DIGEST=sha256:...`.
# Only BuildKit and Podman set BUILDPLATFORM. For the legacy builder, "linux" means the host platform.
ARG GO_DIGEST
FROM --platform=${BUILDPLATFORM:-linux} golang:1.27${GO_DIGEST:+@$GO_DIGEST} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION
ARG TARGETARCH
RUN GOARCH=$TARGETARCH make release ${VERSION:+VERSION=$VERSION} BIN=/out && mkdir /out/data

FROM scratch
COPY --from=build /out/release/lockstepd /out/release/lockstep /usr/bin/
# New volumes inherit the owner of these directories.
COPY --from=build --chown=7411:7411 /out/data /var/lib/lockstep
COPY --from=build --chown=7411:7411 /out/data /var/backups/lockstep
VOLUME /var/lib/lockstep
# Use a numeric ID so that Kubernetes can verify that the user is not root.
USER 7411:7411
# Peer and client traffic. The admin HTTP server listens on loopback inside the container.
EXPOSE 7411/udp 7411/tcp
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m CMD ["/usr/bin/lockstepd", "health", "--config", "/etc/lockstep/node.yaml"]
ENTRYPOINT ["/usr/bin/lockstepd"]
CMD ["serve", "--config", "/etc/lockstep/node.yaml"]
