// The cities and roads of the map.

/** Latitude and longitude. @type {Record<string, [number, number]>} */
export const CITIES = {
  Amsterdam: [52.37, 4.9],
  Berlin: [52.52, 13.4],
  Brussels: [50.85, 4.35],
  Frankfurt: [50.11, 8.68],
  Hamburg: [53.55, 9.99],
  Munich: [48.14, 11.58],
  Paris: [48.86, 2.35],
  Prague: [50.08, 14.44],
  Vienna: [48.21, 16.37],
  Warsaw: [52.23, 21.01],
  Zurich: [47.38, 8.54],
  Krakow: [50.06, 19.94],
}

export const ROADS = [
  'Paris Brussels',
  'Brussels Amsterdam',
  'Amsterdam Hamburg',
  'Hamburg Berlin',
  'Berlin Warsaw',
  'Warsaw Krakow',
  'Krakow Vienna',
  'Vienna Munich',
  'Munich Zurich',
  'Zurich Paris',
  'Brussels Frankfurt',
  'Frankfurt Berlin',
  'Frankfurt Munich',
  'Berlin Prague',
  'Prague Vienna',
  'Frankfurt Prague',
].map(road => road.split(' ').map(city => CITIES[city]))
