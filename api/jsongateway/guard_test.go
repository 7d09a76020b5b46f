package jsongateway

import "testing"

func TestCheckOrigins_refuses(t *testing.T) {
	for origin, ok := range map[string]bool{"*": true, "https://a.example": true, "http://a.example:8080": true, "a.example": false, "https://a.example/": false, "": false} {
		if err := CheckOrigins([]string{origin}); (err == nil) != ok {
			t.Errorf("%q: %v", origin, err)
		}
	}
}
