package httpapi

import (
	"cmp"
	"encoding/json"
	"io/fs"
	"net/http"
	"regexp"
	"strings"
	"sync"

	"google.golang.org/protobuf/reflect/protoreflect"

	lockstepv1 "lockstep/api/lockstep/v1"
)

const openAPIPath = "/openapi.json"

type jsonObject = map[string]any

func serveOpenAPI(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Add("Vary", "Accept-Encoding")
	document := openAPIDocument
	if acceptsGzip(r) {
		w.Header().Set("Content-Encoding", "gzip")
		document = gzippedOpenAPIDocument
	}
	_, _ = w.Write(document()) // fails only if the client is gone
}

var gzippedOpenAPIDocument = sync.OnceValue(func() []byte { return gzipBytes(openAPIDocument()) })

// openAPIDocument describes the API in OpenAPI 3.0, using the JSON mapping of https://protobuf.dev/programming-guides/json/.
var openAPIDocument = sync.OnceValue(func() []byte {
	text := jsonObject{"type": "string"}
	d := openAPIBuilder{
		commentsByName: parseProtoComments(),
		schemasByName: jsonObject{"Error": jsonObject{"type": "object", "properties": jsonObject{
			"code": text, "message": text, "details": jsonObject{"type": "array", "items": jsonObject{"type": "object"}},
		}}},
	}
	paths := jsonObject{}
	for _, m := range allServiceMethods() {
		paths[methodURLPath(m)] = jsonObject{"post": d.describeMethod(m)}
	}
	data, _ := json.Marshal(jsonObject{ // maps, slices and strings always encode
		"openapi": "3.0.3", "servers": []jsonObject{{"url": "/"}}, "paths": paths,
		"security": []jsonObject{{"basic": []string{}}, {"bearer": []string{}}, {}},
		"info": jsonObject{
			"title": "Lockstep", "version": "1", "description": "Authenticate with a certificate or password. See docs/clients/http.md.",
		},
		"components": jsonObject{"schemas": d.schemasByName, "securitySchemes": jsonObject{
			"basic": jsonObject{"type": "http", "scheme": "basic"}, "bearer": jsonObject{"type": "http", "scheme": "bearer"},
		}},
	})
	return data
})

// openAPIBuilder converts protobuf descriptors to OpenAPI. It collects the schemas of the messages
// that it has seen.
type openAPIBuilder struct {
	commentsByName map[string]string
	schemasByName  jsonObject
}

func shortProtoName(d protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), "lockstep.v1.")
}

func schemaRef(name string) jsonObject { return jsonObject{"$ref": "#/components/schemas/" + name} }

func (a openAPIBuilder) describeMethod(m protoreflect.MethodDescriptor) jsonObject {
	media, header := "application/json", sessionHeader
	text := jsonObject{"type": "string"}
	if m.IsStreamingServer() {
		media = "application/connect+json"
	}
	if m.ParentFile() != lockstepv1.File_lockstep_v1_client_proto { // the other services are sessionless
		header = idempotencyKeyHeader
	}
	return jsonObject{
		"operationId": strings.ReplaceAll(shortProtoName(m), ".", "_"), "summary": m.Name(), "tags": []string{shortProtoName(m.Parent())},
		"description": cmp.Or(a.commentsByName[shortProtoName(m)], a.commentsByName[shortProtoName(m.Input())]),
		"parameters":  []jsonObject{{"name": header, "in": "header", "schema": text}},
		"requestBody": jsonObject{"required": true, "content": jsonObject{media: jsonObject{"schema": a.addMessageSchema(m.Input())}}},
		"responses": jsonObject{
			"200": jsonObject{
				"description": "Successful response.", "content": jsonObject{media: jsonObject{"schema": a.addMessageSchema(m.Output())}},
			},
			"default": jsonObject{
				"description": "Error response.", "headers": jsonObject{errorReasonHeader: jsonObject{"schema": text}},
				"content": jsonObject{"application/json": jsonObject{"schema": schemaRef("Error")}},
			},
		},
	}
}

// addMessageSchema adds the schema of a message and returns a reference to it.
func (a openAPIBuilder) addMessageSchema(m protoreflect.MessageDescriptor) jsonObject {
	if a.schemasByName[shortProtoName(m)] != nil {
		return schemaRef(shortProtoName(m))
	}
	properties := jsonObject{}
	a.schemasByName[shortProtoName(m)] = jsonObject{
		"type": "object", "description": a.commentsByName[shortProtoName(m)], "properties": properties,
	}
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		schema := a.fieldSchema(f)
		if f.IsList() {
			schema = jsonObject{"type": "array", "items": schema}
		}
		if comment := a.commentsByName[shortProtoName(f)]; comment != "" && schema["$ref"] == nil {
			schema["description"] = comment
		}
		properties[f.JSONName()] = schema
	}
	return schemaRef(shortProtoName(m))
}

func (a openAPIBuilder) fieldSchema(f protoreflect.FieldDescriptor) jsonObject {
	switch kind := f.Kind().String(); {
	case kind == "message":
		return a.addMessageSchema(f.Message())
	case kind == "enum":
		return jsonObject{"type": "string", "enum": enumValueNames(f.Enum())}
	case kind == "bool":
		return jsonObject{"type": "boolean"}
	case kind == "bytes":
		return jsonObject{"type": "string", "format": "byte"}
	case kind == "string":
		return jsonObject{"type": "string"}
	case strings.HasSuffix(kind, "64"):
		return jsonObject{"type": "string", "pattern": "^-?[0-9]+$"}
	case strings.HasSuffix(kind, "32"):
		return jsonObject{"type": "integer", "format": "int64"}
	default:
		return jsonObject{"type": "number"}
	}
}

func enumValueNames(enum protoreflect.EnumDescriptor) (names []protoreflect.Name) {
	for i := range enum.Values().Len() {
		names = append(names, enum.Values().Get(i).Name())
	}
	return names
}

// parseProtoComments returns the comments of messages, fields and methods, by name. It assumes one
// declaration per line.
func parseProtoComments() map[string]string {
	declaration := regexp.MustCompile(`^(?:message|enum|service|rpc) (\w+)|(\w+) = \d+;`)
	all := map[string]string{}
	files, _ := fs.Glob(lockstepv1.ProtoSources, "*") // the files are embedded
	for _, file := range files {
		source, _ := lockstepv1.ProtoSources.ReadFile(file)
		scopes, comment := []string{""}, ""
		for line := range strings.Lines(string(source)) {
			line = strings.TrimSpace(line)
			if text, ok := strings.CutPrefix(line, "//"); ok {
				if !strings.HasPrefix(text, " buf:") {
					comment += text
				}
				continue
			}
			scope := scopes[len(scopes)-1]
			if names := declaration.FindStringSubmatch(line); names != nil {
				all[scope+names[1]+names[2]] = strings.TrimSpace(comment)
				scope += names[1] + "."
			}
			comment = ""
			if strings.HasSuffix(line, "{") {
				scopes = append(scopes, scope)
			} else if line == "}" {
				scopes = scopes[:len(scopes)-1]
			}
		}
	}
	return all
}
