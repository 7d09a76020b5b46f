// Package access predicts whether the user that runs a member may open the files that a start needs. The doctor
// usually runs as root, which can open every file. A running member asks it what the unit would correct.
// It learns about units from "systemctl show", and also tells whether the service uses the packaged settings.
//
// It compares owners and modes. It does not know about SELinux, and of a unit's sandbox only which directories it hides.
// It assumes that an ACL grants what its mask allows. It must not parse unit files, or change a file or its own
// credentials. It owns no goroutine.
package access
