// Scores each headline with a word list, and advises by the moving average of a symbol's scores.
import Sentiment from 'sentiment'
import { on, runService } from '../frame/service.js'
import { news, signals } from './topics.js'

const WEIGHT_OF_LATEST = 0.4
const STRONG_MOOD = 1
const sentiment = new Sentiment()

await runService({ name: 'trading.signals', inputs: [on(news, advise)], outputs: [signals] })

/** @param {import('./topics.js').News} item @param {import('../frame/service.js').Context<number>} context */
function advise(item, { state, emit }) {
  const mood =
    WEIGHT_OF_LATEST * sentiment.analyze(item.headline).score + (1 - WEIGHT_OF_LATEST) * (state.get(item.symbol) ?? 0)
  state.set(item.symbol, mood)
  emit(signals, { ...item, mood, advice: mood >= STRONG_MOOD ? 'buy' : mood <= -STRONG_MOOD ? 'sell' : 'hold' })
}
