// Package settings reads a member's settings from flags, environment variables and the
// configuration file into a daemon.Config. Each flag is defined once, in [Flags]. The definition
// supplies the flag, the variable, the file's key and the help. The default comes from the field
// that the flag is bound to.
//
// It must not know what the settings do; daemon.Config says which values are valid. It owns no
// goroutine.
package settings
