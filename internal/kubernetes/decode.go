package kubernetes

import (
	"bytes"
	_ "embed" // for Fields
	"encoding/base64"
	"encoding/json"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/encoding/protowire"
)

// Fields is the table of field names, in JSON. "kinds" maps an apiVersion and a kind to a message, and
// "messages" maps each message's field numbers to [name, type, mode]. A field without a name is inlined in
// its parent. The mode is list, map (of strings to the type), omitzero (zero means unset), or absent.
//
//go:embed fields.json
var Fields string

type schema map[protowire.Number][3]string

var table = sync.OnceValue(func() (t struct {
	Kinds    map[string]string
	Messages map[string]schema
}) {
	_ = json.Unmarshal([]byte(Fields), &t) // the table is part of the binary, and tested
	return t
})

// maxDepth bounds the recursion. Deeper messages are shown in base64.
const maxDepth = 30

// YAML returns an object much as kubectl prints it, without a final newline. Fields that the table lacks are
// named by their numbers. ok is false if the value is not a Kubernetes object in valid protobuf.
func YAML(value []byte) (text, kind string, ok bool) {
	object, ok := decodeEnvelope(value)
	if !ok {
		return "", "", false
	}

	var out strings.Builder
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	encoder.CompactSeqIndent()
	err := encoder.Encode(object)
	return strings.TrimSuffix(out.String(), "\n"), at[string](object, "kind"), err == nil
}

// decodeEnvelope returns the fields of an object that is stored as protobuf.
func decodeEnvelope(value []byte) (object map[string]any, ok bool) {
	value, ok = bytes.CutPrefix(value, []byte(protobufPrefix))
	if !ok {
		return nil, false
	}

	// The envelope is a runtime.Unknown: field 1 is the TypeMeta (apiVersion, kind), and field 2 is the encoded object.
	envelope, _ := split(value)
	meta, _ := split(envelope.get(1).bytes)
	apiVersion, kind := string(meta.get(1).bytes), string(meta.get(2).bytes)
	fields, ok := split(envelope.get(2).bytes)
	if !ok || kind == "" {
		return nil, false
	}

	names, known := table().Messages[table().Kinds[apiVersion+" "+kind]]
	if !known {
		names = schema{1: {"metadata", "meta.v1.ObjectMeta"}}
	}
	object = fields.decode(names, 0)
	object["apiVersion"], object["kind"] = apiVersion, kind
	return object, true
}

type field struct {
	id     protowire.Number
	wire   protowire.Type
	number int64  // of a varint
	bytes  []byte // of the other wire types
}

type message []field

// split returns the fields of a message, and false if b is not one.
func split(b []byte) (m message, ok bool) {
	for len(b) > 0 {
		id, wire, size := protowire.ConsumeField(b)
		if size < 0 {
			return nil, false
		}

		_, _, tagSize := protowire.ConsumeTag(b)
		f := field{id: id, wire: wire, bytes: b[tagSize:size]}
		switch wire {
		case protowire.VarintType:
			number, _ := protowire.ConsumeVarint(f.bytes)
			f.number = int64(number)
			f.bytes = nil
		case protowire.BytesType:
			f.bytes, _ = protowire.ConsumeBytes(f.bytes)
		}

		m = append(m, f)
		b = b[size:]
	}
	return m, true
}

func (m message) get(id protowire.Number) field {
	for _, f := range m {
		if f.id == id {
			return f
		}
	}
	return field{wire: protowire.BytesType}
}

func (m message) decode(names schema, depth int) map[string]any {
	object := map[string]any{}
	count := map[protowire.Number]int{}
	for _, f := range m {
		count[f.id]++
	}

	for _, f := range m {
		name := names[f.id][0]
		typ := names[f.id][1]
		mode := names[f.id][2]
		if typ == "" {
			name = strconv.Itoa(int(f.id))
		}

		if mode == "map" {
			// A map entry is a message with the key in field 1 and the value in field 2.
			entry, _ := split(f.bytes)
			if object[name] == nil {
				object[name] = map[string]any{}
			}
			object[name].(map[string]any)[string(entry.get(1).bytes)] = entry.get(2).decode(typ, depth)
			continue
		}

		value := f.decode(typ, depth)
		switch inner, isObject := value.(map[string]any); {
		case value == nil, mode == "omitzero" && f.number == 0 && len(f.bytes) == 0:
		case mode == "list", typ == "" && count[f.id] > 1:
			list, _ := object[name].([]any)
			object[name] = append(list, value)
		case name == "" && isObject:
			maps.Copy(object, inner)
		default:
			object[name] = value
		}
	}
	return object
}

// decode returns the value of a field, or nil for an unset time. Without a type, bytes count as text unless
// they contain control characters, with which nearly all messages begin.
func (f field) decode(typ string, depth int) any {
	switch {
	case typ == "bool":
		return f.number != 0
	case f.wire == protowire.VarintType:
		return f.number
	case typ == "string", typ == "" && utf8.Valid(f.bytes) && !bytes.ContainsFunc(f.bytes, unicode.IsControl):
		return string(f.bytes)
	}

	m, isMessage := split(f.bytes)
	if typ == "bytes" || !isMessage || depth > maxDepth {
		return base64.StdEncoding.EncodeToString(f.bytes)
	}

	switch typ {
	case "meta.v1.Time", "meta.v1.MicroTime":
		if len(m) == 0 {
			return nil
		}
		return time.Unix(m.get(1).number, m.get(2).number).UTC() // seconds, nanoseconds
	case "api.resource.Quantity", "meta.v1.FieldsV1", "pkg.runtime.RawExtension": // the last two contain JSON
		return string(m.get(1).bytes)
	case "util.intstr.IntOrString":
		// Field 1 selects the integer (field 2) or the string (field 3).
		if m.get(1).number == 0 {
			return m.get(2).number
		}
		return string(m.get(3).bytes)
	}
	return m.decode(table().Messages[typ], depth+1)
}
