package lua

import (
	"encoding/json"
	"strings"
	"unicode/utf8"
)

// jsonNull is cjson.null. Unlike nil, it is truthy and can be stored in a table.
var jsonNull = value{obj: &heapObject{typeName: "userdata"}}

var cjsonLibrary = newLibrary(builtinFuncs{"decode": cjsonDecode}, map[string]value{"null": jsonNull}, "encode")

// The memory used by a json.Decoder is estimated as jsonDecoderBaseBytes plus
// jsonDecoderMemoryFactor times the input size.
const jsonDecoderBaseBytes, jsonDecoderMemoryFactor = 1024, 6

func cjsonDecode(m *vm, a builtinArgs) {
	source := a.stringAt(0)
	m.chargeMemory(jsonDecoderBaseBytes + jsonDecoderMemoryFactor*len(source))
	m.chargeSteps(len(source) / 2)
	// encoding/json replaces invalid UTF-8, which could make two different owner names compare equal.
	if !utf8.ValidString(source) || !json.Valid([]byte(source)) {
		a.throwBadArgument(0, "invalid JSON")
	}
	d := json.NewDecoder(strings.NewReader(source))
	d.UseNumber()
	m.push(m.decodeJSONValue(d))
}

// decodeJSONValue decodes the next value from d. The input must already have been validated.
func (m *vm) decodeJSONValue(d *json.Decoder) value {
	m.chargeMemory(bytesPerObject)
	m.chargeSteps(stepsPerJSONToken)
	token, _ := d.Token()
	switch token := token.(type) {
	case json.Delim:
		return m.decodeJSONTable(d, token)
	case json.Number:
		n, _ := m.toNumber(stringValue(string(token)))
		return numberValue(n)
	case string:
		return stringValue(token)
	case bool:
		return boolValue(token)
	}
	return jsonNull
}

// decodeJSONTable reads the rest of an array or an object.
func (m *vm) decodeJSONTable(d *json.Decoder, opening json.Delim) value {
	const height = 2 // one stack frame each for decodeJSONValue and decodeJSONTable
	m.increaseStackDepth(height)
	t := m.newObject("table")
	for i := 1; d.More(); i++ {
		key := intValue(i)
		if opening == '{' {
			key = m.decodeJSONValue(d)
		}
		t.set(m, key, m.decodeJSONValue(d))
	}
	_, _ = d.Token() // the closing bracket
	m.stackDepth -= height
	return value{obj: t}
}
