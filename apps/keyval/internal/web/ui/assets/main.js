// @ts-check
// Routes the address's fragment to a view, and shows the cluster's health in all of them.
import { loginRequired, onLoginElsewhere, sleep } from './api.js'
import { open as openCluster } from './cluster.js'
import { closeDialogs, discardDialogs, resumeDialogs, suspendDialogs } from './dialog.js'
import { announce, el, show } from './dom.js'
import { hasLeader, isLoginUnchecked, monitor } from './health.js'
import { open as openKeys } from './keys.js'
import { open as openLeases } from './leases.js'
import { showLoginForm, showUser } from './login.js'
import { forgetUser, isUserKnown, loadUser, userName } from './permissions.js'
import { timeZone } from './text.js'
import { open as openTimeline } from './timeline.js'
import { open as openWatch } from './watch.js'

/** @import {Health} from './health.js' */
/** @typedef {{close: () => void, go?: (rest: string) => void, health?: (health: Health) => void}} View a view without health gets the banner */

/** @type {Record<string, {title: string, open: (main: HTMLElement) => View}>} */
const views = {
  timeline: { title: 'Timeline', open: openTimeline },
  cluster: { title: 'Cluster', open: openCluster },
  keys: { title: 'Keys', open: openKeys },
  leases: { title: 'Leases', open: openLeases },
  watch: { title: 'Watch', open: openWatch },
}

const userInterval = 10_000 // ms between checks for changed permissions

const byId = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id))
const main = byId('view')
const banner = byId('health')
let session = new AbortController() // aborted while the login form is shown
/** @type {View | undefined} */
let view
let viewName = ''
/** @type {string | undefined} the user who opened the dialogs; no other may see them */
let owner
/** @type {Health | undefined} */
let health

/** @param {boolean} [reopen] whether to open the view again even if it is the current one */
function route(reopen) {
  const [, name, rest] = /^#\/([a-z]*)\/?(.*)$/.exec(location.hash) ?? ['', '', '']
  const chosen = Object.hasOwn(views, name) ? name : 'timeline'
  if (reopen || viewName !== chosen) {
    view?.close()
    show(byId('tabs'), Object.entries(views).map(([id, v]) => el('a', { href: `#/${id}`, 'aria-current': id === chosen && 'page' }, v.title)))
    show(main)
    view = views[chosen].open(main)
    if (!reopen) main.focus({ preventScroll: true })
    viewName = chosen
    showHealth()
  }
  view?.go?.(rest)
}

function showHealth() {
  if (!view) return
  const verdict = health?.verdict
  const troubled = verdict && verdict.grade !== 'good'
  const id = health?.last?.cluster.cluster_id ?? ''
  const cluster = id.replace(/^.*\./, '').slice(0, 8) // the random part follows the founder's id, if that is included
  document.title = [troubled ? `⚠ ${verdict.title}` : verdict && '✓ Healthy', views[viewName].title, `keyval ${cluster}`].filter(Boolean).join(' · ')
  show(byId('context'), id && el('span', { title: id }, 'Cluster ', el('strong', null, cluster), ` via ${health?.last?.node_id}`), el('span', null, `Times in ${timeZone()}`))
  const unchecked = isLoginUnchecked(health?.failure)
  showUser(byId('self'), unchecked)
  main.classList.toggle('leaderless', unchecked || Boolean(health?.removed) || Boolean(health?.last && !hasLeader(health.last))) // hides the buttons that write
  banner.hidden = !troubled || Boolean(view.health)
  show(banner, troubled && el('p', { class: `notice row ${verdict.grade}` }, el('strong', null, verdict.title), el('a', { href: '#/cluster' }, 'Details')))
  if (health) view.health?.(health)
}

/** Runs the page until a login is required. */
async function start() {
  const { signal } = session = new AbortController()
  monitor((next) => {
    if (next.verdict.title !== health?.verdict.title) announce(next.verdict.title)
    health = next
    showHealth()
  }, signal)
  while (!signal.aborted) {
    const changed = await loadUser(signal)
    if (signal.aborted) return
    if (changed || !view) route(true)
    if (isUserKnown()) {
      if (owner === undefined || owner === userName()) resumeDialogs()
      else discardDialogs()
      owner = userName()
    }
    await sleep(userInterval, signal)
  }
}

/** Takes all that the user could see off the page. */
function endSession() {
  session.abort()
  view?.close()
  view = health = undefined
  banner.hidden = true
  for (const place of [main, byId('self'), byId('context'), byId('announcement')]) show(place)
  suspendDialogs()
  forgetUser()
}

addEventListener('hashchange', () => {
  closeDialogs()
  if (view) route()
})
addEventListener(loginRequired, () => {
  if (session.signal.aborted) return
  endSession()
  document.title = 'Log in · keyval'
  showLoginForm(main, () => void start())
})
onLoginElsewhere(() => {
  endSession()
  void start()
})
void start()
