// All tests, in one process with one browser. The first needs an empty cluster.
import { runAll } from '../rig.js'
import './overview.js'
import './topics.js'
import './groups.js'
import './flow.js'
import './waits.js'
import './schemas.js'
import './cluster.js'
import './access.js'
import './records.js'
import './tables.js'
import './topic.js'
import './rights.js'

runAll()
