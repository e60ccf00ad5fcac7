// Package pages tests keyval's web pages in a headless browser against real clusters, and
// kills nodes while a page is open. It is a separate module because no other module needs
// a browser.
//
// The tests run in parallel, each with its own cookies and storage. CI runs one for each view, and
// those that keep other sites out. The others call harness.SkipInCI.
//
// KEYVAL_TEST_PICTURES names a directory for screenshots of all views, in both themes and
// at three widths. KEYVAL_DOCS names the documentation directory, whose screenshots are
// then retaken: see make pictures.
package pages
