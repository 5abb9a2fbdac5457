// One page in headless Chromium. A script error, a dialog or a violation of the content security policy fails the test.
// With OTTLA_SCREENSHOTS=DIRECTORY, `audit` saves a picture of each page.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { afterEach } from 'node:test'
import axe from 'axe-core'
import { chromium } from 'playwright-core'

export const MARKUP = '<img src=x onerror=alert(1)>"\'</textarea>'
const errors = []
export let browser, page

export const sees = (text) => page.getByText(text).filter({ visible: true }).first().waitFor()
export const press = (name) => page.getByRole('button', { name, exact: true }).click()
export const follow = (name) => page.getByRole('link', { name, exact: true }).first().click()
export const fill = (name, value) => page.locator(`[name=${name}]`).fill(value)

/** Checks accessibility and the layout in light, in dark and at phone width. */
export async function audit(name) {
  await page.waitForLoadState()
  await page.evaluate(axe.source)
  for (const [variant, colorScheme, width] of [['phone', 'light', 390], ['dark', 'dark', 1280], ['light', 'light', 1280]]) {
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize({ width, height: 800 })
    const { violations } = await page.evaluate(() => window.axe.run({ preload: false, resultTypes: ['violations'] }))
    errors.push(...violations.map((it) => `${name}, ${variant}: ${it.id} at ${it.nodes[0].html}`))
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) errors.push(`${name}, ${variant}: too wide`)
    const isCutOff = () => [...document.querySelectorAll('.scroll:not(#results *)')].some((it) => it.scrollWidth > it.clientWidth)
    if (variant === 'phone' && await page.evaluate(isCutOff)) errors.push(`${name}, ${variant}: a column is off screen`)
    const directory = process.env.OTTLA_SCREENSHOTS
    if (directory) await page.screenshot({ path: join(directory, `${name}-${variant}.png`), fullPage: true, caret: 'initial' })
  }
  assert.equal(await page.locator('main img[src=x]').count(), 0)
}

export async function launch() {
  const executablePath = execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim()
  browser = await chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-quic', '--disable-sync'] })
  page = await browser.newPage()
  page.setDefaultTimeout(90_000)
  page.on('pageerror', (error) => errors.push(error.message))
  page.on('dialog', (dialog) => errors.push(`dialog: ${dialog.message()}`))
  page.on('console', (message) => /Content.Security.Policy/i.test(message.text()) && errors.push(message.text()))
}

afterEach(() => assert.deepEqual(errors.splice(0), []))
