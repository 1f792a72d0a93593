package httpapi

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connectgzip"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const (
	// minCompressBytes is the minimum response size for gzip compression. Smaller responses fit in a few
	// packets anyway.
	minCompressBytes = 4 << 10
	// jsonToProtoSizeRatio estimates how many times larger JSON is than protobuf.
	jsonToProtoSizeRatio = 5
)

// responseOnlyCompressor is a connect.Compressor that rejects compressed requests, so that a small
// request cannot expand into a large one.
type responseOnlyCompressor struct{ connect.Compressor }

var responseCompressor = responseOnlyCompressor{connectgzip.New(connectgzip.WithLevel(gzip.BestSpeed))}

func (responseOnlyCompressor) Decompress(io.Reader) (io.ReadCloser, error) {
	return nil, errors.New("compressed requests are not supported: send the body uncompressed")
}

// chargeForCompression charges the cost of encoding a response that may be compressed. The writer only
// sees compressed bytes and would undercharge.
func (c *apiCall) chargeForCompression(m proto.Message) {
	if _, backup := m.(*lockstepv1.BackupFrame); !backup && mayCompressResponse(c.header) {
		c.accountingCaller.ChargeEncodingCPUTime(jsonToProtoSizeRatio * proto.Size(m))
	}
}

// mayCompressResponse reports whether the request headers allow a gzip response in HTTP, Connect or gRPC.
func mayCompressResponse(h http.Header) bool {
	for _, name := range [...]string{
		"Accept-Encoding", "Connect-Accept-Encoding", "Connect-Content-Encoding", "Grpc-Accept-Encoding", "Grpc-Encoding",
	} {
		if strings.Contains(h.Get(name), "gzip") {
			return true
		}
	}
	return false
}

// acceptsGzip reports whether a plain HTTP request accepts gzip. Like the connect package, it ignores
// encodings with a q-value.
func acceptsGzip(r *http.Request) bool {
	return slices.Contains(strings.Split(strings.ReplaceAll(r.Header.Get("Accept-Encoding"), " ", ""), ","), "gzip")
}

func gzipBytes(data []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(data) // a Buffer never fails
	_ = w.Close()
	return out.Bytes()
}
