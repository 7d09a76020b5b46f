package wait

import "errors"

// ErrNoResponse: the handler of a call between members sends no response, because the caller waits for
// the outcome elsewhere.
var ErrNoResponse = errors.New("the call gets no response")
