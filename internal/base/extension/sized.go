package extension

// Sized is a corruption.Host that knows how large its database is.
type Sized interface {
	// DatabaseBytes returns the bytes in use.
	DatabaseBytes() int64
}
