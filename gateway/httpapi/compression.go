package httpapi

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/klauspost/compress/gzip"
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

// withGzipResponses enables gzip for large responses. Compressed requests are still rejected.
func withGzipResponses() connect.HandlerOption {
	compressor := func() connect.Compressor {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
		return w
	}
	return connect.WithHandlerOptions(connect.WithCompressMinBytes(minCompressBytes),
		connect.WithCompression("gzip", func() connect.Decompressor { return rejectingDecompressor{} }, compressor))
}

var errCompressedRequest = errors.New("compressed requests are not supported: send the body uncompressed")

type rejectingDecompressor struct{}

func (rejectingDecompressor) Reset(io.Reader) error    { return errCompressedRequest }
func (rejectingDecompressor) Read([]byte) (int, error) { return 0, errCompressedRequest }
func (rejectingDecompressor) Close() error             { return nil }

// wrapResponse wraps a response for the connect package. The writer only sees compressed bytes and would
// undercharge, so the cost of encoding a compressed response is charged here.
func (c *apiCall) wrapResponse(m proto.Message) *responseMessage {
	if _, backup := m.(*lockstepv1.BackupFrame); !backup && mayCompressResponse(c.header) {
		c.accountingCaller.ChargeEncodingCPUTime(jsonToProtoSizeRatio * proto.Size(m))
	}
	return &responseMessage{m}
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
