package monitoring

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// order returns the JSON of the nth order of a shop.
func order(n int) string {
	customers := []string{
		`"name":"Ada Okafor","address":{"city":"Lagos","country":"NG"}`, `"name":"Jonas Müller","address":{"city":"Köln","country":"DE"}`,
		`"name":"Mei Tanaka","address":{"city":"Osaka","country":"JP"}`, `"name":"Lucía Ortega","address":{"city":"Sevilla","country":"ES"}`,
		`"name":"Sam Whitlock","address":{"city":"Leeds","country":"GB"}`,
	}
	cups := 1 + n*7%9
	return fmt.Sprintf(`{"id":%d,"status":%q,"total":%.2f,"customer":{%s},"items":[{"sku":"TEA-ASSAM-250","quantity":%d,"price":6.50},{"sku":"MUG-BLUE","quantity":1,"price":12.00}],"gift":%t,"coupon":null}`,
		48100+n, []string{"paid", "paid", "packed", "paid", "shipped", "refunded", "paid"}[n%7], 12+6.5*float64(cups), customers[n%5], cups, n%4 == 0)
}

// celeryJob returns the message for a task about the nth order, with the members of Celery's that the console reads.
func celeryJob(n int) string {
	body := fmt.Sprintf(`[[%d],{"email":"customer%d@example.com"},{}]`, 48100+n, n)
	return fmt.Sprintf(`{"body":%q,"content-type":"application/json","headers":{"task":%q,"id":"%08x-8d7b-42a1-b000-ca058af493f1"}}`,
		base64.StdEncoding.EncodeToString([]byte(body)), []string{"shop.send_receipt", "shop.print_label", "billing.charge_card"}[n%3], uint32(n+1)*2654435761)
}

// word returns text as one word of a line for connect.
func word(text string) string { return strings.ReplaceAll(strconv.Quote(text), " ", `\x20`) }

// enter presses Enter on the first element that a selector finds.
func (b *browser) enter(selector string) {
	b.t.Helper()
	b.eval(fmt.Sprintf(`document.querySelector(%q).focus(), 0`, selector))
	b.check(chromedp.Do(b.ctx, chromedp.KeyEvent("\r")))
}

// copied presses Copy JSON in the open entry, pastes into a new text area, and returns its content without blanks between the values.
func (b *browser) copied() string {
	b.t.Helper()
	b.enter(`.entry > [open] [data-copy=".json"]`)
	b.shows("Copied")
	b.eval(`document.body.appendChild(document.createElement("textarea")).focus(), 0`)
	b.call("Input.dispatchKeyEvent", params{"type": "keyDown", "commands": []string{"paste"}})
	pasted := b.eval(`(document.activeElement.value)`)
	b.eval(`document.activeElement.remove(), 0`)
	var compact bytes.Buffer
	if err := json.Compact(&compact, []byte(pasted)); err != nil {
		b.t.Fatalf("the clipboard has %q: %v", pasted, err)
	}
	return compact.String()
}

// TestReadingEntries reads, folds and copies entries in the list of a stream and in its tail.
func TestReadingEntries(t *testing.T) {
	t.Parallel()
	c := start(t)
	b, do := newBrowser(t, c.Nodes[0]), connect(t, c.Nodes[0])
	large := "[" + strings.Repeat(order(0)+",", 40) + `{"serial":18446744073709551617}]`
	do("XADD large * orders %s", word(large))
	for n := range 60 {
		do("XADD orders * order %s", word(order(n)))
	}
	b.open("stream?key=orders")
	onScreen := b.eval(`[...document.querySelectorAll(".entry")].filter((e) => e.getBoundingClientRect().bottom <= innerHeight).length`)
	if n, _ := strconv.Atoi(onScreen); n < 25 {
		t.Errorf("%s entries fit on a screen of 1280 x 800", onScreen)
	}
	b.enter(".entry summary")
	b.shows(`"sku": "MUG-BLUE"`)
	b.audit()
	if got := b.copied(); got != `{"order":`+order(59)+"}" {
		t.Errorf("the copy is %s", got)
	}
	b.enter("[data-fold]")
	if text := b.eval(`document.querySelector(".json").innerText`); strings.Contains(text, "sku") {
		t.Errorf("a folded entry shows %s", text)
	}

	b.open("stream?key=large")
	b.eval(`delete Navigator.prototype.clipboard`) // as on plain HTTP to another machine
	b.enter(".entry summary")
	b.shows("18446744073709551617")
	if got := b.copied(); got != `{"orders":`+large+"}" {
		t.Errorf("the copy of a large entry is %s", got)
	}

	b.open("tail?key=orders")
	do("XADD orders * order %s", word(order(60)))
	b.shows("48160")
	b.enter(".entry summary")
	do("XADD orders * order %s", word(order(61)))
	b.shows("new entries wait")
	if got := b.copied(); got != `{"order":`+order(60)+"}" {
		t.Errorf("the copy from the tail is %s", got)
	}
	b.enter(".entry summary")
	b.shows("48161")
}

// TestStuckQueue finds a queue on the overview, reads its oldest job, and deletes it while a producer goes on.
func TestStuckQueue(t *testing.T) {
	t.Parallel()
	c := start(t)
	b, do := newBrowser(t, c.Nodes[0]), connect(t, c.Nodes[0])
	do("SELECT 1")
	for n := range 60 {
		do("LPUSH celery %s", celeryJob(n))
	}
	b.open("")
	b.shows("celery")
	b.press("celery")
	b.enter(".entry summary")
	b.shows(`"email": "customer0@example.com"`)
	b.audit()
	if got := b.copied(); got != celeryJob(0) {
		t.Errorf("the copy is %s", got)
	}
	b.press("Delete")
	b.audit()
	do("LPUSH celery %s", celeryJob(60))
	b.press("Delete")
	b.shows("Deleted the element.")
	if oldest, length := do("LINDEX celery -1"), do("LLEN celery"); oldest != celeryJob(1) || length != "60" {
		t.Errorf("the oldest of %s jobs is %s", length, oldest)
	}
}
