package transfer

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// base64Mark begins a JSON string that stands for other bytes.
const base64Mark = "$base64:"

// ErrInvalidJSON is a syntax error, so the source may have another format.
var ErrInvalidJSON = errors.New("invalid JSON")

var errSecondValue = errors.New("invalid JSON: a second value begins; import each from its own file")

// A jsonReader turns JSON into keys, one value at a time. Unlike a Go map, tokens reveal duplicate keys.
type jsonReader struct {
	*json.Decoder
	text *textStream
	set  *Set
	etcd *etcdDump // nil unless the file has turned out to be one
}

func (s *Set) decodeJSON(in io.Reader) error {
	text, err := streamText(in)
	if err != nil {
		return err
	}

	r := &jsonReader{Decoder: json.NewDecoder(text), text: text, set: s}
	r.UseNumber()
	if err := r.document(); err != nil {
		return r.explain(err)
	}

	switch {
	case r.etcd != nil:
		return r.etcd.replace(s)
	case s.isEtcdResponse():
		return fmt.Errorf("%w, only the header of a response of etcdctl", errEmpty)
	}
	return nil
}

func (r *jsonReader) document() error {
	token, err := r.Token()
	switch {
	case err != nil:
	case token == json.Delim('{'):
		err = r.flatten("")
	case token == json.Delim('['):
		err = r.eachItem(r.set.addConsulEntry)
	default:
		err = errNotMap
	}
	if err != nil {
		return err
	}

	if _, err = r.Token(); err == nil {
		return errSecondValue
	} else if !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// flatten adds the values of an object whose opening brace has been read, with those of its nested objects.
func (r *jsonReader) flatten(parent string) error {
	if err := r.set.enterMap(parent); err != nil {
		return err
	}
	for {
		token, err := r.Token()
		if err != nil || token == json.Delim('}') {
			return err
		}
		name, err := tokenText(token)
		if err != nil {
			return fmt.Errorf("key %q: %w", token, err)
		}
		if err := r.addValue(parent + name); err != nil {
			return err
		}
	}
}

func (r *jsonReader) addValue(name string) error {
	token, err := r.Token()
	switch {
	case err != nil:
		return err
	case token == json.Delim('{'):
		return r.flatten(name + "/")
	case token == json.Delim('['):
		return r.addList(name)
	}
	value, err := tokenText(token)
	if err != nil {
		return fmt.Errorf("key %q: %w", name, err)
	}
	return r.set.add(name, value)
}

// addList adds an array as it is written, without white space. The entries of a dump go to r.etcd instead.
func (r *jsonReader) addList(name string) error {
	var items bytes.Buffer
	err := r.eachItem(func(item []byte) error {
		if name == etcdEntries {
			if r.etcd == nil && items.Len() == 0 && isEtcdEntry(item) {
				r.etcd = &etcdDump{keys: newSet(r.set.opts)}
			}
			if r.etcd != nil {
				return r.etcd.add(item)
			}
		}

		if items.Len() > 0 {
			items.WriteByte(',')
		}
		return json.Compact(&items, item)
	})
	if err != nil {
		return err
	}
	return r.set.add(name, "["+items.String()+"]")
}

// eachItem reads an array whose opening bracket has been read.
func (r *jsonReader) eachItem(use func(item []byte) error) error {
	var item json.RawMessage
	for r.More() {
		if err := r.Decode(&item); err != nil {
			return err
		}
		if err := use(item); err != nil {
			return err
		}
	}
	_, err := r.Token()
	return err
}

// explain replaces the decoder's errors, which lack a line number and may quote a part of a secret.
func (r *jsonReader) explain(err error) error {
	if isTruncated(err) {
		return fmt.Errorf("line %d: invalid JSON: the file is empty or truncated, or lacks a closing quote or bracket", r.text.newlines+1)
	}
	syntaxErr := new(json.SyntaxError)
	if !errors.As(err, &syntaxErr) {
		return err
	}

	// The error's line is the number of lines that were read, minus those still in the decoder's buffer.
	unread, _ := io.ReadAll(r.Buffered()) // from memory
	unread = skipSeparator(unread, syntaxErr)
	// The decoder stops before an invalid item of a list, which may have many lines.
	if errors.As(json.NewDecoder(bytes.NewReader(unread)).Decode(new(json.RawMessage)), &syntaxErr) {
		unread = unread[max(syntaxErr.Offset-1, 0):]
	}
	return fmt.Errorf("line %d: %w; check for a comment, a trailing comma or a missing quote", r.text.newlines+1-countNewlines(unread), ErrInvalidJSON)
}

// isTruncated reports whether the decoder's input ended too early. Within a list, Go 1.27 calls that a syntax error.
func isTruncated(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || err.Error() == "unexpected end of JSON input"
}

// skipSeparator skips white space and a comma or colon, unless that character is the error.
// The decoder of Go 1.27 leaves them unread before an invalid token.
func skipSeparator(unread []byte, syntaxErr *json.SyntaxError) []byte {
	const space = " \t\r\n"
	unread = bytes.TrimLeft(unread, space)
	for _, separator := range []string{",", ":"} {
		rest, found := bytes.CutPrefix(unread, []byte(separator))
		if found && !strings.HasPrefix(syntaxErr.Error(), "invalid character '"+separator) {
			return bytes.TrimLeft(rest, space)
		}
	}
	return unread
}

// tokenText returns a scalar as it is written. It reverses markBinary.
func tokenText(token json.Token) (string, error) {
	switch token := token.(type) {
	case nil:
		return "null", nil
	case string:
		if encoded, ok := strings.CutPrefix(token, base64Mark); ok {
			return decodeBase64(encoded)
		}
		return token, nil
	}
	return fmt.Sprint(token), nil
}

func markBinary(raw string) string {
	if !isText(raw) || strings.HasPrefix(raw, base64Mark) {
		return base64Mark + base64.StdEncoding.EncodeToString([]byte(raw))
	}
	return raw
}

func quoteJSON(text string) []byte {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	_ = e.Encode(text) // neither a string nor a buffer can fail
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}

func (s *Set) encodeJSON(out *bufio.Writer) error {
	type field struct{ name, value string }
	fields := make([]field, 0, len(s.Values))
	for name, value := range s.Values {
		fields = append(fields, field{markBinary(name), value})
	}
	slices.SortFunc(fields, func(a, b field) int { return strings.Compare(a.name, b.name) })

	fmt.Fprint(out, "{")
	separator := ""
	for _, f := range fields {
		fmt.Fprintf(out, "%s\n  %s: %s", separator, quoteJSON(f.name), quoteJSON(markBinary(f.value)))
		separator = ","
	}
	fmt.Fprint(out, "\n}\n")
	return nil
}
