// Package access predicts whether the user that runs a member may open the files that a start needs. The doctor
// usually runs as root, which can open every file. A running member asks it what the unit would correct.
//
// It compares owners and modes. It does not know about SELinux, and of a unit's sandbox only which directories it hides.
// It assumes that an ACL grants what its mask allows. It must not change a file or its own credentials, and starts no goroutine.
package access
