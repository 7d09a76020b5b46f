package mesh

import "context"

// Kind says what a frame asks for. A kind's number is part of the protocol between
// members: it never changes, and each package declares the kinds that it answers.
type Kind uint32

// FrameKinds is the first of the kinds that go to Config.Frames. Those below it are
// calls, which a Handler answers.
const FrameKinds Kind = 1 << 24

// Handler answers a call of member from. Handlers run concurrently, each on a
// goroutine of its own, at most 1,024 for each member; ctx is canceled when the caller
// stops waiting or the Mesh closes. The handler may retain the payload. No response is sent
// if it returns wait.ErrNoResponse.
type Handler func(ctx context.Context, from uint64, payload []byte) ([]byte, error)

// QuickHandler responds to a call at once, or returns false. It must not block, because it runs on the
// goroutine that reads the connection.
type QuickHandler func(from uint64, payload []byte) (answer []byte, ok bool)

// Handle sets the handler for calls of a kind. Until then such calls fail with
// CodeNoHandler.
func (m *Mesh) Handle(kind Kind, h Handler) {
	if kind >= FrameKinds {
		panic("mesh: calls of that kind go to Config.Frames")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.handle[kind] = h
}

// HandleQuickly sets a handler that runs without a goroutine for each call, which would cost more than a
// short response. Calls that h declines go to the Handler of that kind.
func (m *Mesh) HandleQuickly(kind Kind, h QuickHandler) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.handleQuick[kind] = h
}

func (m *Mesh) handlers(kind Kind) (Handler, QuickHandler) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.handle[kind], m.handleQuick[kind]
}
