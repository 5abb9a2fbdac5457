const name = `ottla.${process.platform}-${process.arch}.node`

try {
  module.exports = require(`./${name}`)
} catch (error) {
  if (error.code !== 'MODULE_NOT_FOUND') throw error
  throw new Error(`cannot load ${name}: ottla was built for another platform; reinstall it on this machine`, { cause: error })
}
