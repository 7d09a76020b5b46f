package fair

// maxPrefix bounds the prefix of a flow, in bytes.
const maxPrefix = 128

// Caller names the field of a Flow, which member/shares exports. Use Client elsewhere.
type Caller = Client

// A Flow is the requests of one client for the keys of one prefix. A Kubernetes API server is one client, and
// a flood of its events must not delay the leases of its nodes.
type Flow struct {
	Caller
	Prefix string // see PrefixOf
}

// About returns the flow of the client's requests about a key, which may be nil.
func (c Client) About(key []byte) Flow { return Flow{c, string(PrefixOf(key))} }

// PrefixOf returns the part of a key that it is counted for: up to the second slash after the first
// byte, such as /registry/pods/. Without a slash there is none.
func PrefixOf(key []byte) []byte {
	key = key[:min(len(key), maxPrefix)]
	end := 0
	for at, slashes := 1, 0; at < len(key) && slashes < 2; at++ {
		if key[at] == '/' {
			end = at + 1
			slashes++
		}
	}
	return key[:end]
}
