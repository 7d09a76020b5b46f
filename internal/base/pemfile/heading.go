package pemfile

// OtherCAsHeading separates the built-in CAs in a ca.pem from those of other server certificates, as after an adoption.
const OtherCAsHeading = "# For the other server certificates that members present:\n"
