# The image of a node, and of the command line. `make image` builds it.
#
# It has two static programs and nothing else: no shell, no libraries, no package to update.
#
#   docker run -v ./n1:/etc/lockstep:ro -v lockstep:/var/lib/lockstep -p 7411:7411/udp -p 7411:7411/tcp lockstep

# The compiler's image can change under its tag. To build with the one that you have checked, pass its digest, which
# `docker buildx imagetools inspect golang:1.26` prints: make image GO_DIGEST=sha256:...
ARG GO_DIGEST
FROM --platform=$BUILDPLATFORM golang:1.26${GO_DIGEST:+@$GO_DIGEST} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION
ARG TARGETARCH
RUN GOARCH=$TARGETARCH make release ${VERSION:+VERSION=$VERSION} BIN=/out && mkdir /out/data

FROM scratch
COPY --from=build /out/release/lockstepd /out/release/lockstep /usr/bin/
# A new volume takes its owner from this directory.
COPY --from=build --chown=7411:7411 /out/data /var/lib/lockstep
VOLUME /var/lib/lockstep
# A number, because Kubernetes cannot see whether a name stands for root.
USER 7411:7411
# Nodes and clients. The admin HTTP server listens on loopback, inside the container.
EXPOSE 7411/udp 7411/tcp
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m CMD ["/usr/bin/lockstepd", "health", "--config", "/etc/lockstep/node.yaml"]
ENTRYPOINT ["/usr/bin/lockstepd"]
CMD ["serve", "--config", "/etc/lockstep/node.yaml"]
