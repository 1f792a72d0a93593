// Package apierror sends the error responses of the HTTP API. Each error has metadata, such as its
// reason, which package connect leaves to the application.
//
// A unary Connect response carries the metadata in headers. Streaming Connect responses, gRPC and
// gRPC-Web carry it next to the status, at the end of the response. See
// https://connectrpc.com/docs/protocol.
package apierror

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"maps"
	"net/http"
	"strings"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
)

// ReasonHeader is the metadata key for the machine-readable reason, such as "held".
const ReasonHeader = "Lockstep-Reason"

// Error is a Connect error with metadata.
type Error struct {
	Status   *connect.Error
	Metadata http.Header
}

// New returns an error whose metadata has only the reason. It replaces invalid UTF-8 in the message.
func New(code connect.Code, reason, message string) *Error {
	return &Error{Status: connect.NewError(code, strings.ToValidUTF8(message, "?")), Metadata: http.Header{ReasonHeader: {reason}}}
}

func (e *Error) Error() string { return e.Status.Error() }

// Unwrap returns the status.
func (e *Error) Unwrap() error { return e.Status }

// AttachMetadata adds the metadata to the response of a Connect handler that is about to return e.
// ctx must be the handler's context.
func (e *Error) AttachMetadata(ctx context.Context) {
	info, _ := connect.CallInfoForServerContext(ctx)
	target := info.ResponseTrailer()
	if info.Protocol == connect.ProtocolNameConnect && info.Spec.StreamType == connect.StreamTypeUnary {
		target = info.ResponseHeader()
	}
	for key, values := range e.Metadata {
		target.SetValues(key, values)
	}
}

var statusWriter = connecthttp.NewErrorWriter()

// Respond sends e outside a Connect handler, in the protocol that the request uses. It does not read
// the request body. It ignores write errors, which only mean that the client is gone.
func (e *Error) Respond(w http.ResponseWriter, r *http.Request) {
	var mediaType string
	if r.Method == http.MethodPost { // other methods always get a unary Connect response
		mediaType, _, _ = strings.Cut(strings.ToLower(r.Header.Get("Content-Type")), ";")
	}
	switch protocol, _, _ := strings.Cut(mediaType, "+"); {
	case protocol == "application/connect" && mediaType != protocol && statusWriter.IsSupported(r):
		e.respondWithEndOfStream(w, r)
		return
	case protocol == "application/grpc":
		for key, values := range e.Metadata {
			w.Header()[http.TrailerPrefix+key] = values
		}
	default: // a gRPC-Web response without messages has its trailers in the headers
		maps.Copy(w.Header(), e.Metadata)
	}
	_ = statusWriter.Write(w, r, e.Status)
}

// envelopePrefixBytes is the size of the flags and the length that precede each message of a stream.
const envelopePrefixBytes = 5

// respondWithEndOfStream adds the metadata to the end-of-stream message that package connect writes.
func (e *Error) respondWithEndOfStream(w http.ResponseWriter, r *http.Request) {
	buffered := bufferedResponse{ResponseWriter: w}
	_ = statusWriter.Write(&buffered, r, e.Status)
	envelope := buffered.body.Bytes()
	end := struct {
		Error    json.RawMessage `json:"error"`
		Metadata http.Header     `json:"metadata"`
	}{Metadata: e.Metadata}
	if len(envelope) > envelopePrefixBytes && json.Unmarshal(envelope[envelopePrefixBytes:], &end) == nil {
		message, _ := json.Marshal(end) // it has just been decoded
		envelope = append(binary.BigEndian.AppendUint32(envelope[:1], uint32(len(message))), message...)
	}
	_, _ = w.Write(envelope)
}

// bufferedResponse passes the status and headers through, and keeps the body.
type bufferedResponse struct {
	http.ResponseWriter
	body bytes.Buffer
}

func (b *bufferedResponse) Write(data []byte) (int, error) { return b.body.Write(data) }
