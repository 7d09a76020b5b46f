package health

// The conditions of passwords. They name users, so only the doctor of an administrator reports them.
var (
	PasswordEmpty = declare(Kind{
		Code:     "password-empty",
		Severity: Failure,
		Message:  "user {user} has an empty password, so any client that can connect can log in as that user",
		Remedies: remedies{do("set a password, and give it to the user's clients").Run("user", "passwd", "--", "{name}")},
	})
	PasswordsCostly = declare(Kind{
		Code:     "passwords-costly",
		Severity: Warning,
		Message:  "not checked for an empty password, because the bcrypt cost is too high: {users}",
		Remedies: remedies{do("verify that each of these users logs in with a password that is not empty")},
	})
	PasswordsRemaining = declare(Kind{
		Code:     "passwords-remaining",
		Severity: Warning,
		Message:  "not checked for an empty password, because the time for one run was used up: {users}",
		Remedies: remedies{do("to continue with these users").Run("doctor")},
	})
)
