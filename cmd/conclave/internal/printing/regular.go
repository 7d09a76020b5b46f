package printing

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// Regular returns a JSON value for a result whose released fields do not follow the convention:
// snake_case names, RFC 3339 times, and IDs as commands accept them. The released fields stay,
// and the regular ones follow them in the same object. New commands do not need it.
func Regular(released any) json.Marshaler { return regular{released} }

type regular struct{ released any }

// field is a member of a JSON object.
type field struct {
	name  string
	value json.RawMessage
}

// timeFields maps the released names of times to the regular ones.
var timeFields = map[string]string{
	"not_after": "expires_at", "created": "created_at", "issued": "issued_at", "revoked": "revoked_at", "seen": "last_seen_at",
	"used": "used_at", "retired": "retired_at", "distrusted": "distrusted_at",
	"secret": "secret_created_at", "recovery_key": "recovery_key_created_at",
}

// idFields maps the released names of numeric member IDs to the regular ones.
var idFields = map[string]string{"id": "member_id", "member": "member_id", "removed": "removed_id", "added": "added_id"}

var wordStart = lazy.Regexp(`([a-z])([A-Z])`)

// MarshalJSON also adds the empty lists that a protobuf message omits at its top level.
func (r regular) MarshalJSON() ([]byte, error) {
	text, err := json.Marshal(r.released)
	if err != nil {
		return nil, err
	}

	var empty []field
	if m, ok := r.released.(proto.Message); ok {
		all := m.ProtoReflect().Descriptor().Fields()
		for i := range all.Len() {
			if f := all.Get(i); f.IsList() && !m.ProtoReflect().Has(f) {
				empty = append(empty, field{string(f.Name()), []byte("[]")})
			}
		}
	}
	return addRegular(text, "", empty)
}

// addRegular adds the regular fields to each object in text, which is the value of the field parent.
// It appends extra to the outermost object.
func addRegular(text json.RawMessage, parent string, extra []field) (json.RawMessage, error) {
	if text[0] != '{' && text[0] != '[' {
		return text, nil
	}

	in := json.NewDecoder(bytes.NewReader(text))
	if _, err := in.Token(); err != nil {
		return nil, err
	}

	// Decode the members in their original order. The elements of an array inherit the array's name.
	var fields []field
	for in.More() {
		f := field{name: parent}
		if text[0] == '{' {
			name, err := in.Token()
			if err != nil {
				return nil, err
			}
			f.name, _ = name.(string)
		}

		err := in.Decode(&f.value)
		if err == nil {
			f.value, err = addRegular(f.value, f.name, nil)
		}
		if err != nil {
			return nil, err
		}
		fields = append(fields, f)
	}

	var parts [][]byte
	if text[0] == '[' {
		for _, f := range fields {
			parts = append(parts, f.value)
		}
		return slices.Concat([]byte("["), bytes.Join(parts, []byte(",")), []byte("]")), nil
	}

	// A released field takes precedence over a regular one with the same name.
	for _, f := range fields {
		if added, ok := regularField(f, parent); ok && !slices.ContainsFunc(fields, func(f field) bool { return f.name == added.name }) {
			fields = append(fields, added)
		}
	}

	for _, f := range append(fields, extra...) {
		parts = append(parts, slices.Concat(quote(f.name), []byte(":"), f.value))
	}
	return slices.Concat([]byte("{"), bytes.Join(parts, []byte(",")), []byte("}")), nil
}

// regularField returns the regular form of a field, if it has one.
func regularField(f field, parent string) (field, bool) {
	name := strings.ToLower(wordStart().ReplaceAllString(f.name, "${1}_$2"))
	var number uint64
	isNumber := json.Unmarshal(f.value, &number) == nil
	var at time.Time
	var token []byte

	switch {
	case parent == "claims": // claim names are user data, so they are not renamed
		return f, false
	case isNumber && idFields[name] != "":
		return field{idFields[name], quote(ID(number))}, number != 0
	case isNumber && timeFields[name] != "":
		return field{timeFields[name], quote(Time(time.Unix(int64(number), 0)))}, number != 0
	case timeFields[name] != "" && json.Unmarshal(f.value, &at) == nil:
		return field{timeFields[name], quote(Time(at))}, true
	case name == "id" && (parent == "token" || parent == "tokens") && json.Unmarshal(f.value, &token) == nil:
		return field{"token_id", quote(hex.EncodeToString(token))}, true
	}
	return field{name, f.value}, name != f.name
}

func quote(s string) json.RawMessage {
	text, _ := json.Marshal(s) // cannot fail for a string
	return text
}
