// All tests, in one process with one browser. The first needs an empty cluster.
import { runAll } from '../rig.js'
import './overview.js'
import './topics.js'

runAll()
