package auth

import "errors"

// The errors of a Store and of Authorize. Package api maps each to etcd's published gRPC error.
// A change that returns one of them has changed nothing.
var (
	// ErrUserEmpty: a user name is empty, or a request that needs a user has none.
	ErrUserEmpty = errors.New("user name is empty")
	// ErrRoleEmpty: a role name is empty.
	ErrRoleEmpty = errors.New("role name is empty")
	// ErrNameTooLong: a name has more than maxName bytes.
	ErrNameTooLong = errors.New("name is longer than 32768 bytes")
	// ErrUserExists: a user of that name exists already.
	ErrUserExists = errors.New("user name already exists")
	// ErrUserNotFound: no user has that name.
	ErrUserNotFound = errors.New("user name not found")
	// ErrRoleExists: a role of that name exists already.
	ErrRoleExists = errors.New("role name already exists")
	// ErrRoleNotFound: no role has that name.
	ErrRoleNotFound = errors.New("role name not found")
	// ErrRoleNotGranted: the user does not have the role.
	ErrRoleNotGranted = errors.New("role is not granted to the user")
	// ErrPermissionNotGiven: a grant names no permission.
	ErrPermissionNotGiven = errors.New("permission not given")
	// ErrPermissionNotGranted: the role has no permission on exactly that range.
	ErrPermissionNotGranted = errors.New("permission is not granted to the role")
	// ErrRightUnknown: no privilege has that name. Its text is published, and therefore lacks Operate and Audit.
	ErrRightUnknown = errors.New("there is no such right; a role can have backup, renew, issue client NAMES max NUMBER, or issue server HOSTS max NUMBER")
	// ErrRightNeedsUpgrade: the cluster's feature level is below feature.AdminRights.
	ErrRightNeedsUpgrade = errors.New(`the rights operate and audit require feature level 10; upgrade all members, then run "conclave upgrade finish"`)
	// ErrRightNotGranted: the role does not have the privilege.
	ErrRightNotGranted = errors.New("right is not granted to the role")
	// ErrLimitEmpty: a limit has no rate, or no subject.
	ErrLimitEmpty = errors.New("a limit needs a number of reads, writes or bytes, and a user, a role or a prefix")
	// ErrLimitNotFound: there is no limit for exactly that user, role or prefix.
	ErrLimitNotFound = errors.New("there is no limit for that")
	// ErrTooManyLimits: maxLimits is reached.
	ErrTooManyLimits = errors.New("there are 1000 limits already: remove some first")
	// ErrInvalidManagement: nobody could manage users after the change, or a range contains
	// no keys.
	ErrInvalidManagement = errors.New("invalid auth management")
	// ErrRootUserMissing: authentication cannot be enabled without the user root.
	ErrRootUserMissing = errors.New("root user does not exist")
	// ErrRootRoleMissing: authentication cannot be enabled while the user root lacks the role
	// root.
	ErrRootRoleMissing = errors.New("root user does not have root role")
	// ErrNotEnabled: nobody can log in while authentication is off.
	ErrNotEnabled = errors.New("authentication is not enabled")
	// ErrFailed: the user or the password is wrong. The error does not say which.
	ErrFailed = errors.New("authentication failed, invalid user ID or password")
	// ErrNoPassword: the user has no password, and logs in with a certificate.
	ErrNoPassword = errors.New("auth: authentication failed, password was given for no password user")
	// ErrInvalidToken: a token is unknown, expired or revoked.
	ErrInvalidToken = errors.New("invalid auth token")
	// ErrOldRevision: the caller's permissions or credentials changed since it authenticated. It has to log
	// in again.
	ErrOldRevision = errors.New("revision of auth store is old")
	// ErrPermissionDenied: the user may not do that.
	ErrPermissionDenied = errors.New("permission denied")
)
