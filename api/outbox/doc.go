// Package outbox sends the messages of a watch or a similar stream within the memory budget.
//
// The sender reserves memory before it encodes a message. If there is none, it drops what it has read,
// waits, and reads again, so that waiting takes no memory. The reservation passes to the message, and
// ends when gRPC or the JSON gateway has written that message. They also reset a stream whose client
// stops reading while others wait.
//
// The package must not know what the messages mean. It owns no goroutine.
package outbox
