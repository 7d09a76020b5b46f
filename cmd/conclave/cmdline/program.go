package cmdline

// The names that the program answers to: its own, and those of etcd's programs.
const (
	Conclave = "conclave"
	Etcd     = "etcd"
	Etcdctl  = "etcdctl"
	Etcdutl  = "etcdutl"
)

// Serves reports whether the program of that name is a server when there is no command word.
func Serves(name string) bool { return name == Conclave || name == Etcd }

// mayBeServer reports whether the line can still become the server's.
func (l *Line) mayBeServer() bool { return len(l.Words) == 0 && Serves(l.App.Name) }
