package jsongateway

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestJSONCounter(t *testing.T) {
	for _, c := range []struct {
		text     string
		elements int
		tooLong  bool
	}{
		{`{"a":1,"b":2,"c":3,"d":4}`, 1, false},
		{`{"a":"[{,\"[{,\\","b":[1,2]}`, 3, false},
		{`{"a":[{"b":1,"c":2},{}],"d":[[1,2],3]}`, 9, false},
		{`{"a":[{"b":["","",""]}]}`, 6, true},
		{`]]}},,`, 0, false},
	} {
		counter := &jsonCounter{Reader: iotest.OneByteReader(strings.NewReader(c.text)), maxItems: 2, bulkElements: 1024}
		if _, err := io.Copy(io.Discard, counter); err != nil || counter.elements != c.elements || counter.tooLong != c.tooLong {
			t.Errorf("%s: %d elements, too long %t, %v", c.text, counter.elements, counter.tooLong, err)
		}
	}
}
