module github.com/forkbikash/keyval/robustness/pages

go 1.26.0

require (
	github.com/chromedp/cdproto v0.161.4
	github.com/chromedp/chromedp v0.24.8
	github.com/forkbikash/keyval/apps/keyval v0.0.0-20270104025149-17d19e588425
)

require (
	github.com/forkbikash/keyval/client v0.0.0-20270104025149-17d19e588425 // indirect
	github.com/go-json-experiment/json v0.0.0-20260213210345-44df1a37e875 // indirect
)
