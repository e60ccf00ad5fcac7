package demo

import (
	"net/http"
	"net/url"
)

// A browser sends requests for any page that its user has open, also to this machine. So the page
// of another site must neither change anything here nor read what is kept.

// fromElsewhere says whether a browser sends the request for another site's page.
func fromElsewhere(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return site != "" && site != "same-origin" && site != "none"
}

// fromPage says whether the page itself sends the request. Browsers name the origin of all that may
// change something.
func fromPage(r *http.Request) bool {
	origin, err := url.Parse(r.Header.Get("Origin"))
	return err == nil && origin.Host != "" && origin.Host == r.Host && !fromElsewhere(r)
}
