package extension

import "context"

// CommandHost is a doctor.Host that can examine --discovery-exec.
type CommandHost interface {
	// InheritedVariables names the variables for S3 backups that the command inherits. If there are
	// any, it runs the command, and returns an error unless that lists hosts.
	InheritedVariables(context.Context) ([]string, error)
}

// EtcdHost is a doctor.Host whose data directory may belong to an etcd, which a start would take over. Its checks
// run even if the settings are invalid, so that one run lists everything that would stop the switch.
type EtcdHost[Finding any] interface {
	// TakesOver reports whether the data directory belongs to an etcd. The other methods apply only then.
	TakesOver() bool
	// InvalidSettings returns all the errors of which Settings returns the first.
	InvalidSettings() []error
	// EtcdVersions checks that the data of each member can be converted.
	EtcdVersions(context.Context) Finding
	// EtcdSettings compares the settings with the state of the etcd.
	EtcdSettings(context.Context) Finding
	// EtcdDirectory checks that etcd's files can be copied and set aside.
	EtcdDirectory(context.Context) Finding
	// EtcdData checks the database and the log.
	EtcdData(context.Context) Finding
}

// RepairingService is a doctor.Service whose member may have damaged values.
type RepairingService interface {
	// Repairing fails while it has any.
	Repairing() error
}
