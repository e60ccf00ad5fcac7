package tcp

// CheckRules is for the tests in package tcp_test.
var CheckRules = checkRules
