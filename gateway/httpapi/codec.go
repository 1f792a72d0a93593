package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"lockstep/transport"
)

// rawRequest is a raw request body. Handlers decode it themselves so that decoding errors carry a
// Lockstep-Reason header like all other errors.
type rawRequest struct {
	data   []byte
	isJSON bool
	// isFrame is set for a frame from a WebSocket, whose fields are too many to list in an error.
	isFrame bool
}

// connectCodec is a connect.Codec that receives a *rawRequest and sends any protobuf message. Its value
// is the name of the encoding.
type connectCodec string

var _ connect.Codec = connectCodec("")

func (c connectCodec) Name() string { return string(c) }

func (c connectCodec) UnmarshalRead(_ context.Context, src io.Reader, into any) error {
	data, err := io.ReadAll(src)
	*into.(*rawRequest) = rawRequest{data: data, isJSON: c != "proto"}
	return err
}

func (c connectCodec) MarshalWrite(_ context.Context, dst io.Writer, from any) error {
	appendMessage := appendJSON
	if c == "proto" {
		appendMessage = proto.MarshalOptions{}.MarshalAppend
	}
	var data []byte
	if buffer, ok := dst.(interface{ AvailableBuffer() []byte }); ok {
		data = buffer.AvailableBuffer()
	}
	data, err := appendMessage(data, from.(proto.Message))
	if err == nil {
		_, err = dst.Write(data)
	}
	return err
}

// appendJSON writes compact JSON. protojson inserts spaces that vary from build to build, which would break shell scripts.
func appendJSON(dst []byte, m proto.Message) ([]byte, error) {
	spaced, err := protojson.Marshal(m)
	out := bytes.NewBuffer(dst)
	err = cmp.Or(err, json.Compact(out, spaced))
	return append(out.Bytes(), '\n'), err
}

const (
	// minBodyBytesPerField limits the decoded size of a body. A method accepts at most maxBodyBytes/minBodyBytesPerField
	// fields and list elements.
	minBodyBytesPerField = 12
	// maxUnchargedFieldValues is the number of fields and list elements that a request can
	// contain at no extra cost. Larger requests are charged cpuCostPerFieldValue of CPU time per value.
	maxUnchargedFieldValues = 128
	cpuCostPerFieldValue    = 2 * time.Microsecond
	// cpuCostPerSchemaWrite is the fixed CPU cost per write of an OpenAPI or reflection response.
	cpuCostPerSchemaWrite = 200 * time.Microsecond
)

// decodeRequest decodes a request, enforcing the value limit derived from maxBytes.
func (c *apiCall) decodeRequest(in *rawRequest, m proto.Message, maxBytes int64) error {
	values := in.countFieldValues(m)
	if maxValues := int(maxBytes / minBodyBytesPerField); values > maxValues {
		return connectErrorf(connect.CodeResourceExhausted, "too_large",
			"request body has too many fields and list elements (maximum %d)", maxValues)
	}
	if values <= maxUnchargedFieldValues {
		return in.decode(m)
	}
	var malformed error
	if err := c.runWithCPUThrottle(time.Duration(values)*cpuCostPerFieldValue, func() { malformed = in.decode(m) }); err != nil {
		return err
	}
	return malformed
}

// countFieldValues returns an upper bound on the number of fields and list elements in the request.
func (r *rawRequest) countFieldValues(m proto.Message) (n int) {
	if !r.isJSON {
		return transport.CountProtoValues(r.data, m.ProtoReflect().Descriptor())
	}
	quoted := false
	for i := 0; i < len(r.data); i++ {
		switch b := r.data[i]; {
		case b == '"':
			quoted = !quoted
		case b == '\\':
			i++
		case !quoted && (b == ',' || b == '{' || b == '['):
			n++
		}
	}
	return n
}

// decode unmarshals the body into m. It rejects unknown fields so that a misspelled condition is not
// silently ignored.
func (r *rawRequest) decode(m proto.Message) (err error) {
	if len(r.data) == 0 {
		return nil
	}
	if r.isJSON {
		err = protojson.Unmarshal(r.data, m)
	} else {
		err = transport.DecodeMessage(r.data, m)
		if err == nil && hasUnknownFields(m) {
			return invalidf("request contains an unknown field: the client may be newer than this node")
		}
	}
	if err == nil {
		return nil
	}
	cause := strings.TrimSpace(strings.TrimPrefix(err.Error(), "proto:"))
	if r.isFrame {
		return invalidf("malformed frame: %.200s", cause)
	}
	if rangeErr := explainInvalidInteger(cause); rangeErr != nil {
		return rangeErr
	}
	fields := m.ProtoReflect().Descriptor().Fields()
	names := make([]string, fields.Len())
	for i := range names {
		names[i] = fields.Get(i).JSONName()
		if enum := fields.Get(i).Enum(); enum != nil && strings.Contains(err.Error(), "enum") {
			names[i] += fmt.Sprint(": ", enumValueNames(enum)[1:])
		}
	}
	return invalidf("malformed request body: %.200s; valid fields are {%s}", cause, strings.Join(names, ", "))
}

func hasUnknownFields(m proto.Message) (has bool) {
	_ = protorange.Range(m.ProtoReflect(), func(path protopath.Values) error {
		has = has || path.Index(-1).Step.Kind() == protopath.UnknownAccessStep
		return nil
	})
	return has
}
