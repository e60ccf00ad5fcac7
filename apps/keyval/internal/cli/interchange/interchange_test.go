package interchange

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/charset"
	"github.com/forkbikash/keyval/client/api"
)

// read returns all items of a file.
func read(file []byte, o Options) (items []Item, r *Reader, err error) {
	r, err = NewReader(bytes.NewReader(file), o)
	if err != nil {
		return nil, nil, err
	}
	err = r.Each(func(item Item) error {
		items = append(items, item)
		return nil
	})
	return items, r, err
}

// TestSamples reads each format as programs and people save it. All files in a directory of
// testdata have the same keys, which want lists as keyval's JSON lines.
func TestSamples(t *testing.T) {
	files, err := filepath.Glob("testdata/*/*.*")
	if err != nil || len(files) < 100 {
		t.Fatalf("found %d samples, %v", len(files), err)
	}
	for _, file := range files {
		t.Run(strings.TrimPrefix(filepath.ToSlash(file), "testdata/"), func(t *testing.T) {
			o := Options{Name: file}
			if strings.Contains(file, ".redis.") {
				o.Format = FormatRedis
			} else if strings.Contains(file, "headless") {
				o.Format = "csv:no-header"
			}
			if form, _, _ := strings.Cut(filepath.Base(file), "."); form == "cp1252" || form == "latin1" || form == "utf16le-nobom" {
				if plain := readFile(t, file); !isASCII(plain) || form == "utf16le-nobom" {
					if _, _, err := read(plain, o); err == nil || !strings.Contains(err.Error(), "-encoding") {
						t.Errorf("without its encoding: got %v, want an error that asks for it", err)
					}
				}
				o.Encoding = charset.Encoding(strings.Replace(form, "utf16le-nobom", "utf-16le", 1))
			}
			got, _, err := read(readFile(t, file), o)
			if err != nil {
				t.Fatal(err)
			}
			want, _, err := read(readFile(t, filepath.Join(filepath.Dir(file), "want")), Options{})
			if err != nil || len(want) == 0 || !slices.EqualFunc(got, want, sameItem) {
				t.Errorf("got  %q\nwant %q, %v", shown(got), shown(want), err)
			}
		})
	}
}

func isASCII(b []byte) bool {
	return !slices.ContainsFunc(b, func(c byte) bool { return c >= 0x80 })
}

func sameItem(a, b Item) bool {
	return a.Key == b.Key && bytes.Equal(a.Value, b.Value) && a.Leased == b.Leased
}

func readFile(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// shown formats items as KEY=VALUE, marking leases.
func shown(items []Item) string {
	var b strings.Builder
	for _, i := range items {
		if b.WriteString(i.Key + "=" + string(i.Value)); i.Leased {
			b.WriteString(" (leased)")
		}
		b.WriteString("|")
	}
	return b.String()
}

func TestForms(t *testing.T) {
	for name, tt := range map[string]struct {
		file   string
		format Format
		want   string
		is     string
	}{
		"pretty-printed, one by one":      {"{\n \"key\": \"a\",\n \"value\": \"1\"\n}\n{\"key\":\"b\",\"value\":\"2\"}", "", "a=1|b=2|", "JSON objects with a key and a value"},
		"a key in several lines":          {`{"key":"a","value":"1"} {"key":"a","value":"2"}`, "", "a=1|a=2|", ""},
		"a listing with texts":            {`{"revision":"7","items":[{"key":"a","value":"1"}]}`, "", "a=1|", ""},
		"a listing with null":             {`{"revision":null,"items":[{"key":"a","value":"1"}]}`, "", "a=1|", ""},
		"an object with a revision":       {`{"revision":"7","item":"1"}`, "", "revision=7|item=1|", ""},
		"semicolons in a value":           {"a,x;y;z\n", "csv:no-header", "a=x;y;z|", "CSV with commas, without a header"},
		"commas in a value":               {"a;1,5,6\n", "csv:no-header", "a=1,5,6|", "CSV with semicolons, without a header"},
		"binary line":                     {`{"key":"/w==","value":"AA==","encoding":"base64"}`, "", "\xff=\x00|", ""},
		"lease":                           {`{"key":"a","value":"1","lease":"7"}`, "", "a=1 (leased)|", ""},
		"numbers as text":                 {`{"key":"a","value":"1","create_revision":"1","version":"1","lease":""}`, "", "a=1|", ""},
		"answers of GET /key/a":           {"{\"a\":\"1\"}\n{\"b\":\"2\"}\n", "", "a=1|b=2|", "a JSON object of keys and values"},
		"an object with a key key":        {`{"key":"a","value":"1"}`, FormatJSON, "key=a|value=1|", ""},
		"an array of objects":             {`[{"a":"1"},{"b":"2"}]`, FormatJSON, "a=1|b=2|", ""},
		"an object with a version":        {`{"version":"1.2","name":"x"}`, "", "version=1.2|name=x|", ""},
		"etcd without a key":              {`{"header":{"revision":4}}`, "", "", "JSON without keys"},
		"etcd, empty value and lease":     {`{"kvs":[{"key":"YQ==","lease":7},{"key":"Yg==","value":"MQ==","lease":0}]}`, "", "a= (leased)|b=1|", "an etcd export"},
		"etcd, only empty values":         {`{"kvs":[{"key":"YQ=="}]}`, FormatEtcd, "a=|", ""},
		"an array for Consul":             {`[{"key":"a","value":"MQ=="}]`, FormatConsul, "a=1|", ""},
		"an array with base64":            {`[{"key":"a","value":"MQ=="}]`, FormatKeyval, "a=MQ==|", ""},
		"an array of words":               {`[{"key":"a","value":"data"},{"key":"b","value":"true"}]`, "", "a=data|b=true|", ""},
		"lines with base64":               {`{"key":"a","value":"MQ=="}`, "", "a=MQ==|", ""},
		"a backslash at the end":          {"A='C:\\data\\'\nB='1'\n", FormatEnv, "A=C:\\data\\|B=1|", ""},
		"a table with errors":             {"ERROR,\"no\"\nWARNING,\"yes\"\n", "csv:no-header", "ERROR=no|WARNING=yes|", ""},
		"etcd's gateway":                  {`{"header":{"revision":"4"},"kvs":[{"key":"YQ==","create_revision":"2","value":"MQ=="}],"count":"1"}`, "", "a=1|", "an etcd export"},
		"lines taken out of etcd":         {`{"key":"dXNlci9hbm4=","create_revision":2,"mod_revision":2,"version":1,"value":"YWRtaW4="}`, "", "user/ann=admin|", "an etcd export"},
		"lines without their lease":       {`{"key":"user/ann","create_revision":2,"mod_revision":2,"version":1,"value":"admin"}`, "", "user/ann=admin|", ""},
		"Consul's HTTP API":               {`[{"LockIndex":0,"Key":"a","Flags":0,"Value":"MQ==","CreateIndex":1,"ModifyIndex":2},{"LockIndex":1,"Key":"b","Flags":0,"Value":null,"Session":"x"}]`, "", "a=1|b= (leased)|", "a Consul export"},
		"columns in another order":        {"value,remark,KEY\n1,,a\n", FormatCSV, "a=1|", "CSV with commas, with a header"},
		"titles above the header":         {"Report,\n,\n# of today\nkey,value\na,1\n", FormatCSV, "a=1|", ""},
		"PowerShell's Export-Csv":         {"#TYPE System.Collections.DictionaryEntry\r\n\"Name\",\"Value\"\r\n\"a\",\"1\"\r\n", FormatCSV, "a=1|", ""},
		"spaces behind separators":        {"key, value\na, 1\nb, \" 2\"\n", FormatCSV, "a=1|b= 2|", ""},
		"spaces to keep":                  {"a, 1 \n", "csv:no-header,keep-spaces", "a= 1 |", ""},
		"spaces to trim":                  {"a, 1 \n", "csv:no-header,trim", "a=1|", ""},
		"apostrophes and a comment":       {"A=it's fine # don't change\n", FormatEnv, "A=it's fine|", ""},
		"a key that ends in value":        {"max_value,100\nmin_value,1\n", "csv:no-header", "max_value=100|min_value=1|", ""},
		"empty rows and columns":          {"key,value,\na,1,\n,,\n\nb,2\n", FormatCSV, "a=1|b=2|", ""},
		"line ends in a value":            {"key,value\na,\"1\r\n2\n\r3\"\n", FormatCSV, "a=1\r\n2\n\r3|", ""},
		"quotes within a value":           {"a,5\" disk\n", "csv:no-header", "a=5\" disk|", ""},
		"binary row":                      {"key,value,encoding\n/w==,AA==,base64\nb,2,\n", FormatCSV, "\xff=\x00|b=2|", ""},
		"a header of other words":         {"user,role\nann,admin\n", "csv:header", "ann=admin|", ""},
		"no header of other words":        {"user,role\nann,admin\n", "csv:no-header", "user=role|ann=admin|", ""},
		"a title to skip":                 {"Users,\nann,admin\n", "csv:header", "ann=admin|", ""},
		"a header to store":               {"a,1\nkey,value\n", "csv:no-header", "a=1|key=value|", ""},
		"commas and tabs":                 {"a\t1,2\n", "csv:no-header", "a\t1=2|", ""},
		"text with digits":                {"a,x\nb,1 y\nc,2 z\n", "csv:no-header", "a=x|b=1 y|c=2 z|", ""},
		"a key key":                       {"key,value\n\"key\",\"value\"\n", FormatCSV, "key=value|", ""},
		"Excel without a header":          {"sep=;\r\na;1,5\r\n", "csv:no-header", "a=1,5|", "CSV with semicolons, without a header"},
		"TSV without a header":            {"a\t1\nb\t2", "csv:no-header", "a=1|b=2|", "TSV with tabs, without a header"},
		"a variable in two lines":         {"A=\"1\n2\" # x\nB='$x'\nC=a=b;c#d # e\n", FormatEnv, "A=1\n2|B=$x|C=a=b;c#d|", ".env, NAME=VALUE"},
		"escapes in a variable":           {`A="1\n\"2\" \$x"`, FormatEnv, "A=1\n\"2\" $x|", ""},
		"a hash in a variable":            {"A=#ff0000\nB=#x # y\nC= #z\nD=\nE = # none\n", FormatEnv, "A=#ff0000|B=#x|C=|D=|E=|", ""},
		"several exports":                 {"export A=1 B='2 3' C= D=4\nexport E=\"5\"; export F=6;export G=7; # x\nH=8 I=9", FormatEnv, "A=1|B=2 3|C=|D=4|E=5|F=6|G=7|H=8 I=9|", ""},
		"a connection string":             {"export A=Server=db;Port=1;\r\nB=2\r\n", FormatEnv, "A=Server=db;Port=1;|B=2|", ""},
		"literal variables":               {"A=\"${B}\"\nC=$D\n", "env:literal", "A=${B}|C=$D|", ""},
		"properties":                      {"! a\n# b\\\nc=Z\\u00fcrich \\ud83d\\ude00\nd : C:\\\\x\\ty\ne\\ f 1,\\\r\n  2\ng=\"${h}\" #i \nj\nk=\\", FormatProperties, "c=Zürich 😀|d=C:\\x\ty|e f=1,2|g=\"${h}\" #i |j=|k=|", "Java properties"},
		"Redis with a trailing space":     {"\"a\",\"1\",\"b\",\"2\" \n", FormatRedis, "a=1|b=2|", ""},
		"a color":                         {"#ff0000,\nblue,cold\n", "csv:no-header", "#ff0000=|blue=cold|", ""},
		"a comment above a header":        {"# users\nuser,role\nann,admin\n", "csv:header", "ann=admin|", ""},
		"a padded comment above a header": {"# users,\n,\nuser,role\nann,admin\n", "csv:header", "ann=admin|", ""},
		"a comment without a header":      {"# colors\nblue,cold\n", "csv:no-header", "blue=cold|", ""},
		"an empty listing":                {`{"revision":7,"items":[]}`, "", "", ""},
		"a variable for Redis":            {"REDIS0_HOST=a\nREDIS0001=b\n", FormatEnv, "REDIS0_HOST=a|REDIS0001=b|", ""},
		"a variable for bzip2":            {"BZhost=a\n", FormatEnv, "BZhost=a|", ""},
		"JSON's escapes in YAML":          {`{"url": "https:\/\/a", "hi": {"sign": "\ud83d\udc4b"}}`, FormatYAML, "url=https://a|hi/sign=👋|", ""},
		"capitalized data":                {"Paris,France\nRome,Italy\n", "csv:no-header", "Paris=France|Rome=Italy|", ""},
		"Redis with numbers":              {"\"a\",1.5,\"b\",\"\\x00\\\\\"\n", FormatRedis, "a=1.5|b=\x00\\|", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, r, err := read([]byte(tt.file), Options{Format: tt.format})
			if err != nil || shown(got) != tt.want {
				t.Fatalf("got %q, %v, want %q", shown(got), err, tt.want)
			}
			if tt.is != "" && r.String() != tt.is {
				t.Errorf("it is read as %q, want %q", r, tt.is)
			}
		})
	}
}

func TestRejectsInvalidInput(t *testing.T) {
	for name, tt := range map[string]struct {
		file   string
		format Format
		line   int
		says   string
	}{
		"invalid UTF-8":                {"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"caf\xe9\",\"value\":\"1\"}\n", "", 2, "-encoding"},
		"half a surrogate pair":        {"{\"key\":\"a\",\n\"value\":\"\\ud83d\"}", "", 2, "surrogate"},
		"a field twice":                {"{\"key\":\"a\",\"value\":\"1\",\n\"value\":\"2\"}", "", 2, "duplicate field"},
		"a field twice in a header":    {"{\"header\":{\"revision\":1,\n\"revision\":2},\"kvs\":[]}", "", 2, "duplicate field"},
		"half a pair in a version":     {`{"key":"a","value":"1","version":"\ud83d"}`, "", 1, "surrogate"},
		"an unknown field":             {"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"a\",\"value\":\"1\",\n\"ttl\":\"2\"}", "", 3, `unknown field "ttl"`},
		"fields of another tool":       {"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"a\",\"value\":\"MQ==\",\"flags\":0}", "", 2, `unknown field "flags"`},
		"a key twice":                  {"{\"a\":\"1\",\n\"a\":\"2\"}", "", 2, "duplicate key"},
		"no value":                     {`{"key":"a"}`, "", 1, `missing "value"`},
		"no key":                       {`{"value":"a"}`, "", 1, `missing "key"`},
		"key or key":                   {"{\"a\":\"1\",\"key\":\"b\",\n\"value\":\"2\"}", "", 2, "-format json or -format keyval"},
		"key and others":               {`{"key":"a","port":"1"}`, "", 1, "-format json"},
		"base64 or not":                {`{"key":"user","mod_revision":2,"value":"data"}`, "", 1, "-format keyval or -format etcd"},
		"etcd's keys alone":            {`{"header":{"revision":5},"kvs":[{"key":"YQ=="},{"key":"Yg=="}],"count":2}`, "", 1, "--keys-only"},
		"Consul or not":                {`[{"key":"a","value":"ZGIuZXhhbXBsZQ=="}]`, "", 1, "-format keyval or -format consul"},
		"an escaped quote":             {"A=1\nB='a\\'#b'\n", FormatEnv, 2, "double quotes"},
		"no base64":                    {`{"kvs":[{"key":"?"}]}`, "", 1, "not valid base64"},
		"an array of texts":            {`["a","b"]`, "", 1, "an object was expected"},
		"cut short":                    {"[{\"key\":\"a\",\"value\":\"1\"}\n", "", 2, "closing bracket"},
		"commas between lines":         {"{\"a\":\"1\"},\n{\"b\":\"2\"}", "", 1, "comma between two objects"},
		"a NUL":                        {"{\"a\":\"1\"}\x00{\"b\":\"2\"}", "", 1, "NUL"},
		"a fence":                      {"```json\n{}\n```", "", 1, "```"},
		"three columns":                {"a,b,c\nd,e,f\n", FormatCSV, 0, "3 columns"},
		"an unquoted comma":            {"key,value\na,Hello, all\n", FormatCSV, 2, "in quotes"},
		"no value in a row":            {"key,value\na\n", FormatCSV, 2, "too few cells"},
		"perhaps a header":             {"user,role\nann,admin\n", FormatCSV, 0, "csv:no-header"},
		"a row above the header":       {"#a,1\nkey,value\nb,2\n", FormatCSV, 2, "may be data"},
		"a title above another header": {"Settings,\nparam,val\nb,2\n", FormatCSV, 0, "if a header follows it, remove it"},
		"any first row":                {"iso3,Currency\nCHF,Swiss franc\n", FormatCSV, 0, `"iso3" and "Currency"`},
		"a color or a comment":         {"#ff0000,\nblue,cold\n", FormatCSV, 0, `"#ff0000" and ""`},
		"a comment or a header":        {"#users,\nblue,cold\n", "csv:header", 1, "may be a title"},
		"an empty cart":                {`{"items": [], "count": 0}`, "", 1, "-format json"},
		"only a revision":              {`{"revision": 3}`, "", 1, "-format json"},
		"a page with a header":         {`{"header": {"title": "a"}, "items": []}`, "", 1, "-format json"},
		"joined YAML":                  {"a: 1\n\ufeffb: 2\n", FormatYAML, 2, "byte-order mark"},
		"YAML with UTF-16":             {"a: 1\nb\x00:\x00", FormatYAML, 2, "NUL"},
		"joined properties":            {"a=1\nb=2\ufeffc=3\n", FormatProperties, 2, "byte-order mark"},
		"properties with UTF-16":       {"a=1\r\nb\x00=\x002\x00", FormatProperties, 2, "NUL"},
		"a table with UTF-16":          {"key,value\nb\x00,\x002\x00", FormatCSV, 2, "NUL"},
		"variables with UTF-16":        {"A=1\nB=2C\x00=\x003\x00", FormatEnv, 2, "NUL"},
		"a Redis snapshot":             {"REDIS0011\xfa\x09redis-ver", FormatEnv, 0, "Redis snapshot"},
		"perhaps a header, too":        {"who,what\nuser/ann,admin\nuser/bob,guest\n", FormatCSV, 0, "csv:no-header"},
		"perhaps a header, again":      {"who,age\nann,30\nbob,40\n", FormatCSV, 0, "csv:no-header"},
		"a header of settings":         {"Setting,Value\nhost,db\n", FormatCSV, 0, "csv:header"},
		"an SQL header":                {"config_key,config_value\nhost,db\n", FormatCSV, 0, "csv:header"},
		"quotes around a comment":      {"A={\"a\": \"b #c\"}\n", FormatEnv, 1, "single quotes"},
		"a comment in 'quotes'":        {"A=say 'b #c'\n", FormatEnv, 1, "double quotes"},
		"a header in camel case":       {"configKey,configValue\nhost,db\n", FormatCSV, 0, "csv:header"},
		"a header with dots":           {"config.key,config.value\nhost,db\n", FormatCSV, 0, "csv:header"},
		"a quote inside a word":        {"A=x'b #c'\n", FormatEnv, 1, "double quotes"},
		"a header with dashes":         {"config-key,config-value\nhost,db\n", FormatCSV, 0, "csv:header"},
		"a reversed SQL header":        {"config_value,config_key\ndb,host\n", FormatCSV, 0, "csv:header"},
		"default values first":         {"Default Value,Parameter\n1,a\n", "csv:header", 0, "may be in the second"},
		"values first":                 {"Wert;Schlüssel\n1;a\n", "csv:header", 0, "may be in the second"},
		"a German header":              {"Schlüssel;Wert\nhost;db\n", FormatCSV, 0, "csv:header"},
		"a French header":              {"Clé;Valeur\nHost;db\n", FormatCSV, 0, "csv:header"},
		"a capitalized header":         {"Einstellung;Inhalt\nhost;db\n", FormatCSV, 0, "csv:header"},
		"a comment or a color":         {"A=1\r\nB=\r\nC = #ff0000\r\n", FormatEnv, 3, "single quotes"},
		"a short escape":               {"a=1\nb=C:\\users\n", FormatProperties, 2, "hexadecimal"},
		"half a pair of escapes":       {"a=\\ud83d!", FormatProperties, 1, "surrogate"},
		"perhaps a title":              {"Users,\n,\nann,admin\nbob,guest\n", FormatCSV, 0, "csv:no-header"},
		"spaces of whom":               {"a,1\nb, 2\n", "csv:no-header", 2, "csv:trim or csv:keep-spaces"},
		"an open quote":                {"key,value\na,1\nb,\"2\n3\n", FormatCSV, 3, "unterminated quote"},
		"after a quote":                {"key,value\na,\"1\"2\n", FormatCSV, 2, "closing quote"},
		"two tables":                   {"key,value\na,1\nkey,value\nb,2\n", FormatCSV, 3, "repeated header"},
		"two tables with marks":        {"a,1\n\ufeffb,2\n", "csv:no-header", 2, "byte-order mark"},
		"which separator":              {"a,b;c\n", FormatCSV, 0, "-format csv:comma or -format csv:semicolon"},
		"a variable that expands":      {"A=1\nB=$HOME/x\n", FormatEnv, 2, "single quotes"},
		"an escape of some":            {"A=1\nB=\"C:\\temp\"\n", FormatEnv, 2, "single quotes"},
		"no assignment":                {"A=1\nB\n", FormatEnv, 2, "NAME=VALUE"},
		"Redis without quotes":         {"\"a\",\"1\",\"b\",\"2\"\n", FormatCSV, 0, "-format redis"},
		"Redis, and spaces":            {"a,1,b,x; y\n", FormatCSV, 0, "redis-cli --csv HGETALL"},
		"Redis on a terminal":          {"1) \"a\"\n2) \"1\"\n", FormatRedis, 1, "redis-cli --csv HGETALL"},
		"a key of many cells":          {"1,a,x;y\n2,b,z;w\n", FormatCSV, 0, "-format csv:semicolon"},
		"Excel with one column":        {"sep=;\r\nValue\r\na\r\n", FormatCSV, 2, "only one cell"},
		"not a number":                 {"{\"revision\":1,\"items\":[\n{\"key\":\"a\",\"value\":NaN}]}", "", 2, "NaN"},
		"Redis with a list":            {"\"a\",\"b\",\"c\"\n", "redis", 1, "alternating"},
		"Redis without a value":        {"\"a\",NULL\n", "redis", 1, "did not have it"},
		"sections":                     {"[a]\nb=1\n", "", 0, "use -format"},
		"binary":                       {"\x7fELF\x02\x00\xff", "", 1, "binary"},
		"a long first row":             {"a;\"b," + strings.Repeat("x", sampleSize) + "\"\n", FormatCSV, 0, "-format csv:comma or -format csv:semicolon"},
		"empty":                        {" \n", "", 0, "empty"},
		"empty properties":             {"", FormatProperties, 0, "empty"},
		"a failed export":              {"A='1'\n" + Incomplete, FormatEnv, 0, "export that wrote it failed"},
		"a long failed export":         {strings.Repeat("#\n", sampleSize) + Incomplete, FormatEnv, 0, "export that wrote it failed"},
		"variables without a format":   {"A=1\n", "", 0, "use -format"},
		"YAML without a format":        {"a: 1\n", "", 0, "use -format"},
		"a comment of HCL":             {"a = 3 // b\n", FormatEnv, 1, "single quotes"},
		"an error of Redis":            {"ERROR,\"NOAUTH Authentication required.\"\n", FormatRedis, 1, "a Redis error"},
		"an open first quote":          {"\"a,b\n", FormatCSV, 1, "unterminated quote"},
		"one column":                   {"a\nb\n", FormatCSV, 0, "only one column"},
		"three columns, semicolons":    {"setting;default;note\nrate;1,5;x\n", FormatCSV, 0, "semicolons: there are 3 columns"},
		"an open quote, semicolons":    {"\"a\";\"b\n", FormatCSV, 1, "semicolons: unterminated quote"},
		"a title of one cell":          {"Report\nhost;db\n", FormatCSV, 1, "semicolons: the row has only one cell"},
		"a title of two cells":         {"exported,today\nkey,value\na,1\n", FormatCSV, 2, "may be the header"},
		"a title, other words":         {"exported,today\nSetting,Value\na,1\n", FormatCSV, 2, "may be the header"},
		"a title as the header":        {"Users,\n,\nuser,role\nann,admin\n", "csv:header", 1, "may be a title"},
		"prose":                        {"Hello\nall\n", "", 0, "not JSON"},
		"a spreadsheet":                {"PK\x03\x04\x14", "", 0, "save the sheet as CSV"},
		"damaged gzip":                 {"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff", "", 0, "truncated"},
		"another format":               {"{\"a\":\"1\"}", "etcd", 1, "etcd export"},
		"no such format":               {"", "xml", 0, "must be one of"},
	} {
		t.Run(name, func(t *testing.T) {
			got, _, err := read([]byte(tt.file), Options{Format: tt.format})
			var wrong *Error
			if !errors.As(err, &wrong) || wrong.Line != tt.line || !strings.Contains(wrong.Reason, tt.says) {
				t.Errorf("got %q and %v, want an error in line %d with %q", shown(got), err, tt.line, tt.says)
			}
		})
	}
}

func export(t *testing.T, format Format, key, value string) string {
	t.Helper()
	var file strings.Builder
	w, err := NewWriter(&file, format)
	if err == nil {
		err = errors.Join(w.Write(api.KeyValue{Key: key, Value: []byte(value)}), w.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	if got, _, err := read([]byte(file.String()), Options{Format: format}); err != nil || !slices.EqualFunc(got, []Item{{Key: key, Value: []byte(value)}}, sameItem) {
		t.Errorf("%q is read back as %q, %v", file.String(), shown(got), err)
	}
	return file.String()
}

func TestTablesHaveNoFormulas(t *testing.T) {
	for _, format := range []Format{FormatCSV, FormatTSV} {
		for _, text := range []string{"=1+1", "+A1", "-2+3", "@SUM(A1)", " =1", "\t=1", "＝1", "a;=1", "a;+cmd|x", "a;@SUM(1)", "a\n=1", "\xf8\x00"} {
			for _, file := range []string{export(t, format, "k", text), export(t, format, text, "v")} {
				if _, row, _ := strings.Cut(file, "\n"); !strings.HasSuffix(row, "base64\n") || regexp.MustCompile(`(^|[,\t])"?[-+=@]`).MatchString(row) {
					t.Errorf("%q as %s: got %q, want no formula", text, format, row)
				}
			}
		}
		for _, text := range []string{"-5", "+1.5e3", "a=b", "ann@example.com", "a\n- b"} {
			if file := export(t, format, "k", text); !strings.Contains(file, text) {
				t.Errorf("%q as %s: got %q, want it as text", text, format, file)
			}
		}
	}
}

func TestJSONHasNoControlCharacters(t *testing.T) {
	const text = "a\x1b\x7f\u0085\u009b\u202eü"
	for _, format := range []Format{FormatKeyval, FormatJSON, FormatConsul} {
		if file := export(t, format, text, text); !strings.Contains(file, `a\u001b\u007f\u0085\u009b\u202eü`) || strings.Contains(file, "\u009b") {
			t.Errorf("%s: got %q, want the control characters escaped", format, file)
		}
	}
}

func TestFileNameSelectsFormat(t *testing.T) {
	const object, record = `{"a":"1","b":"2"}`, `{"key":"a","value":"1"}`
	for _, tt := range []struct{ name, file, want string }{
		{"a.csv", "key,value\nA=1,2", "A=1=2|"},
		{"a.tsv", "key\tvalue\na\t1,2", "a=1,2|"},
		{"a.tsv", "key,value\na,1", "a=1|"},
		{".env.csv", "key,value\nA=1,2", "A=1=2|"},
		{".env.local", "A=1,2", "A=1,2|"},
		{"A.ENV.gz", "A=1,2", "A=1,2|"},
		{"a.properties", "A: 1,2", "A=1,2|"},
		{"a.YML", object, "a=1|b=2|"},
		{"a.conf", object, "a=1|b=2|"},
		{"a.tfvars", object, "a=1|b=2|"},
		{".env.json", record, "a=1|"},
		{"a.json", "a: 1", "expected a JSON object"},
		{"a.conf", "A=1", "use -format"},
		{"env.example", "A=1", "use -format"},
		{"a.ini", "a = 1", "not supported"},
		{"a.toml", "[\"a\"]", "not supported"},
		{"a.tfvars", "a = 1", "not supported"},
		{"a.csv", object, "looks like JSON"},
		{"a.yaml", record, "looks like JSON"},
	} {
		items, _, err := read([]byte(tt.file), Options{Name: tt.name})
		if got := shown(items); err == nil && got != tt.want || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s with %q: got %q, %v, want %q", tt.name, tt.file, got, err, tt.want)
		}
	}
}

// Docker Compose, python-dotenv and others read the same value.
// A shell that reads the file must not run any part of a value.
func TestVariablesAreQuoted(t *testing.T) {
	for value, want := range map[string]string{
		`C:\data`:    `A='C:\data'`,
		`C:\data\`:   `A="C:\\data\\"`,
		`\\host\dir`: `A="\\\\host\\dir"`,
		`a|id\`:      `A="a|id\\"`,
		"a\n`id`":    "A='a\n`id`'",
		"-Xmx1g":     "A='-Xmx1g'",
		"a\nb":       "A='a\nb'",
		"it's\nb":    "A=\"it's\nb\"",
		"it's `id`":  "", // refused
		`C:\my dir\`: `A="C:\\my dir\\"`,
	} {
		var file bytes.Buffer
		w, err := NewWriter(&file, FormatEnv)
		if err == nil {
			err = w.Write(api.KeyValue{Key: "A", Value: []byte(value)})
		}
		if got := strings.TrimSuffix(file.String(), "\n"); (err != nil) != (want == "") || got != want {
			t.Errorf("%s is written as %s, %v, want %s", value, got, err, want)
		}
	}
}

func TestWarnsOfValuesThatToolsReadDifferently(t *testing.T) {
	for value, warns := range map[string]bool{
		"it's": false, `C:\data`: false, "$5": false, `["a"]`: false, "a\nb": false,
		"it's $5": true, `["it's"]`: true, `end\`: true, `a\\b`: true, "${X}": true, "a\r": true,
	} {
		w := &envWriter{to: new(bytes.Buffer)}
		if err := w.Write(api.KeyValue{Key: "A", Value: []byte(value)}); err != nil || (len(w.Notes()) > 0) != warns {
			t.Errorf("%q: got %q, %v, want a warning: %t", value, w.Notes(), err, warns)
		}
	}
}

func TestNotesListSkippedItems(t *testing.T) {
	for file, want := range map[string]string{
		"key,value,remark\na,1,x\nb,2,y\n":                              `skipped the column "remark"`,
		`[{"key":"a","flags":7,"value":"MQ=="}]`:                        "skipped Consul's flags",
		`{"kvs":[{"key":"YQ==","value":"MQ=="}],"more":true,"count":2}`: "partial listing",
		`{"revision":1,"items":[],"cursor":"x"}`:                        "partial listing",
		`{"header":{"revision":5}}`:                                     "-format json",
		"A=1\nB=2 C=3\n":                                                "warning: line 2",
		"A=1\nB=2; export C=3\n":                                        "warning: line 2",
		"export A=two words\n":                                          "warning: line 1",
		"A=Z\\u00fcrich\n":                                              "-format properties",
		"A='1'#2\n":                                                     "a space before #",
		"A=two words\nexport B=#1 C='2 3' # x\n":                        "",
		`[{"key":"a","flags":0,"value":"MQ=="}]`:                        "",
	} {
		name := map[byte]string{'k': "a.csv", 'A': "a.env", 'e': "a.env"}[file[0]]
		_, r, err := read([]byte(file), Options{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(r.Notes(), "; "); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", file, got, want)
		}
	}
}

// Any input is either read or rejected with an error for the user.
func FuzzRead(f *testing.F) {
	files, err := filepath.Glob("testdata/*/*.*")
	if err != nil {
		f.Fatal(err)
	}
	for i, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b, uint8(i))
	}
	f.Add([]byte("a: &a {b: [1, {c: ~}]}\nd:\n  <<: *a\n"), uint8(slices.Index(Readable(), FormatYAML)))
	formats := append(Readable(), "csv:header,semicolon", "tsv:no-header,trim", "env:literal")
	f.Fuzz(func(t *testing.T, file []byte, n uint8) {
		items, _, err := read(file, Options{Format: formats[int(n)%len(formats)]})
		if err != nil && !errors.As(err, new(*Error)) {
			t.Errorf("got %v, which is no *Error", err)
		}
		for _, item := range items {
			if item.Key == "" || item.Value == nil {
				t.Errorf("got %q without a key or a value", shown(items))
			}
		}
	})
}

// A reader reads back whatever a writer writes.
func FuzzRoundTrip(f *testing.F) {
	f.Add("user/ann", []byte("admin"), "b", []byte(""))
	f.Add("key", []byte("value"), "a\n", []byte(" x\r\n\ty, \"z\"; "))
	f.Add("\xff", []byte("\x00\xfe"), "#a", []byte("\ufeffx"))
	f.Add("=1+1", []byte("@a"), "\xf8", []byte("\xfb\xff"))
	f.Add("- a: b", []byte("\u009b"), "c: d", []byte("-5"))
	f.Add("sep=", []byte(""), "A", []byte("$a'\\b`"))
	f.Add("a=b", []byte("c;d"), "e\tf", []byte("```"))
	f.Fuzz(func(t *testing.T, key1 string, value1 []byte, key2 string, value2 []byte) {
		if key1 == "" || key2 == "" || key1 == key2 {
			return
		}
		want := []Item{{Key: key1, Value: value1}, {Key: key2, Value: value2}}
		for _, format := range Writable() {
			var file bytes.Buffer
			w, err := NewWriter(&file, format)
			if err != nil {
				t.Fatal(err)
			}
			for _, item := range want {
				err = errors.Join(err, w.Write(api.KeyValue{Key: item.Key, Value: item.Value}))
			}
			if err != nil {
				if format == FormatKeyval || format == FormatCSV || format == FormatTSV {
					t.Errorf("%s cannot hold %q: %v", format, shown(want), err)
				}
				continue
			}
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
			for _, known := range []Format{format, FormatAuto} {
				if known == FormatAuto && format == formatUnquoted {
					continue // no extension selects it
				}
				got, _, err := read(file.Bytes(), Options{Format: known, Name: "a." + string(format)})
				if known == FormatAuto && format == FormatJSON && err != nil && strings.Contains(err.Error(), "-format json") {
					continue // a key is called "key", and it asks
				}
				if err != nil || !slices.EqualFunc(got, want, sameItem) {
					t.Errorf("%s as %s: got %q, %v, want %q from\n%s", format, known, shown(got), err, shown(want), file.String())
				}
			}
		}
	})
}

// Every field that keyval writes is known.
func TestLinesHaveAllFields(t *testing.T) {
	line, err := json.Marshal(api.KeyValue{Key: "\xff", Value: []byte{}, CreateRevision: 1, ModRevision: 1, Version: 1, Lease: "1"})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := read(line, Options{}); err != nil {
		t.Errorf("%s: %v", line, err)
	}
}
